# Every section that a file with routes may have.
listen: 0.0.0.0:8080
in-flight-max: 1024
routes:
  - path: /search
    leaf: {url: "http://leaf-{shard}-{replica}:8000", replicas: 2, protocol: h2c, headers: [x-tenant], partial: /timed_out}
    cors: [https://app.example]
    shards: 3
    split: /items
    timeout: 1s
    policy: {min: 0.9, extra-wait: 0.2}
    required: [0]
    relax: 0.5
    hedge: {budget: 0.1, burst: 100, min-delay: 2ms, min-samples: 1000, max-load: 0.7}
    canary: 1m
    idempotent: true
    request-max: 1MiB
    leaf-max: 8MiB
    gather-max: 64MiB
    merge: {topk: {at: /hits, by: /score, n: 10, offset: 0, order: asc, unique: /id}}
  - {path: /first, leaf: {url: ["http://a:1", "http://b:1"]}, policy: {first: 1}, merge: first}
  - {path: /all, leaf: {url: "http://a:1"}, policy: all, hedge: true, merge: concat}
  - {path: /any, leaf: {url: "http://a:1"}, policy: best-effort, merge: object}
  - {path: /raw/, leaf: {url: "http://a:1"}, merge: raw}
  - {path: /sum, leaf: {url: "http://a:1"}, merge: {sum: {at: /total}}}
  - {path: /min, leaf: {url: "http://a:1"}, merge: {min: {at: /total}}}
  - {path: /max, leaf: {url: "http://a:1"}, merge: {max: {at: /total}}}
  - {path: /count, leaf: {url: "http://a:1"}, merge: {count: {at: /rows}}}
  - {path: /avg, leaf: {url: "http://a:1"}, merge: {avg: {sum: /sum, count: /count}}}
  - {path: /group, leaf: {url: "http://a:1"}, merge: {group: {at: /rows, key: /name, sum: [/count]}}}
  - {path: /histogram, leaf: {url: "http://a:1"}, merge: {histogram: {at: /buckets}}}
  - {path: /union, leaf: {url: "http://a:1"}, merge: {set-union: {at: /ids}}}
  - {path: /vote, leaf: {url: "http://a:1"}, merge: {vote: {at: /answer}}}
  - {path: /service, shards: 2, leaf: {url: "http://_http._tcp.leaf-{shard}.search"}, merge: {url: "http://merge:8000/"}}
  - {path: /form, leaf: {url: "http://a:1"}, merge: {url: "http://merge:8000/", format: form}}
  - {path: /lines, leaf: {url: "http://a:1"}, merge: {url: "http://merge:8000/", format: ndjson}}
  - {path: /shards, shards: 2, leaf: {shard-urls: ["http://a:1", "http://b:1"]}, merge: object, equal-lists: join}
  - {path: /keep, leaf: {url: "http://a:1"}, merge: {sum: {at: /total}}, keep: [/status]}
  - {path: /replicas, shards: 2, leaf: {replica-urls: ["http://a:1", "http://b:1"]}, merge: {topk: {at: /hits, by: /score, n: 10, total: /total}}}
  - {path: /pages, leaf: {url: "http://a:1"}, merge: {topk: {at: /hits, by: /score, n: 10, page: {n: size, offset: from, max: 1000}}}}
  - {path: /fields, leaf: {url: "http://a:1"}, merge: {topk: {at: /hits, by: [{at: /zip, order: asc, nulls: first}], text: [/zip], n: 10, page: {body: true, n: /limit, offset: /offset}}}}
  - path: /report
    leaf: {url: "http://a:1"}
    merge:
      group:
        at: /rows
        key: [/country, /year]
        count: [/orders]
        min: [/first]
        max: [/zip]
        avg: [{at: /mean, sum: /revenue, count: /orders}]
        by: [{at: /revenue, order: desc, nulls: last}]
        n: 10
        text: [/zip]
        total: /groups
