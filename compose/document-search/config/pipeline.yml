# yaml-language-server: $schema=../../../schemas/workqueue-worker.schema.json
pipeline: documents
stages:
  index:
    run: [python3, /app/index.py, "{in}"]
    timeout: 1m
    lease: 15s
    # An upload waits for a shard that is down for about an hour, and is then dead-lettered.
    retry: {max: 360, crashes: 20, cap: 10s}
