# yaml-language-server: $schema=../../schemas/scatter-gather.schema.json
# Three routes to the same leaves. They differ in which shards must respond.
routes:
# Needs both shards. A merge container combines their responses.
- path: /search
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: {url: "http://merge:8000/"}
  timeout: 5s
  # After 50 responses, requests to a slow leaf are hedged: they also go to another copy of the shard.
  # In production, keep the default of 1,000 responses.
  hedge: {min-samples: 50}
# Needs one of the two shards. scatter-gather itself selects the ten best hits.
- path: /half
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: {topk: {at: /hits, by: /score, n: 10}}
  timeout: 5s
  policy: {min: 0.5}
# Needs shard 0, and returns the first response that arrives.
- path: /first
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: first
  timeout: 5s
  policy: best-effort
  required: [0]
