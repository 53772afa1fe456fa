# yaml-language-server: $schema=../../schemas/scatter-gather.schema.json
# Three routes to the same leaves. They differ in what they need for an answer.
routes:
# Needs both shards. A merge container makes one answer of theirs.
- path: /search
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: {url: "http://merge:8000/"}
  timeout: 5s
  # After 50 answers it is known which leaves are slow, and their other copies are asked as well. In
  # production, keep the default of 1,000 answers.
  hedge: {min-samples: 50}
# Needs one of the two shards. scatter-gather itself selects the ten best hits.
- path: /half
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: {topk: {at: /hits, by: /score, n: 10}}
  timeout: 5s
  policy: {min: 0.5}
# Needs shard 0, and returns the first answer that arrives.
- path: /first
  shards: 2
  leaf: {url: "http://shard-{shard}:8000/search?part={shard}&of={shards}"}
  merge: first
  timeout: 5s
  policy: best-effort
  required: [0]
