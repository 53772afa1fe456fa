# yaml-language-server: $schema=../../../schemas/scatter-gather.schema.json
routes:
  - path: /search
    shards: 2
    leaf: {url: "http://shard-{shard}:8000/search"}
    merge: {topk: {at: /hits, by: /score, n: 20, total: /total}}
    timeout: 5s
    # Without one shard, the response has the hits of the other, and `Cache-Control: no-store`.
    policy: best-effort
