# Sends one request to several servers, and merges their responses.
# scatter-gather/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  cpus: 0.5
  restart: unless-stopped

x-python: &python
  <<: *hardened
  image: ${PYTHON_IMAGE:-python:3.12-slim}
  entrypoint: ["python3", "/app/search.py"]
  command: ["leaf"]
  mem_limit: 128m
  volumes: ["./scatter-gather:/app:ro"]
  healthcheck:
    test: ["CMD", "python3", "/app/search.py", "health"]
    interval: 5s
    timeout: 5s
    retries: 30

services:
  # One URL for each shard is enough. The service `scatter-gather` below shows what a file adds.
  top-ten:
    <<: *hardened
    image: ${SCATTER_GATHER_IMAGE:-scatter-gather:0.1.0}
    command:
      - "--merge={topk: {at: /hits, by: /score, n: 10}}"
      - --timeout=5s
      - http://shard-0:8000?part=0&of=2
      - http://shard-1:8000?part=1&of=2
    ports: ["127.0.0.1::8080"]
    mem_limit: 32m
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/scatter-gather", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 30
    depends_on: [leaf-0, leaf-1, leaf-2, leaf-3]

  pod:
    extends: {file: sidecars/pod.yml, service: pod}
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::8080", "127.0.0.1::9661"]

  scatter-gather:
    extends: {file: sidecars/scatter-gather.yml, service: scatter-gather}
    volumes: ["./scatter-gather:/etc/scatter-gather:ro"]
    mem_limit: 32m
    # The servers stop last, so that requests in flight can finish.
    depends_on: [leaf-0, leaf-1, leaf-2, leaf-3, merge]

  leaf-0:
    <<: *python
    networks: {default: {aliases: [shard-0]}}

  leaf-1:
    <<: *python
    networks: {default: {aliases: [shard-0]}}

  leaf-2:
    <<: *python
    networks: {default: {aliases: [shard-1]}}

  leaf-3:
    <<: *python
    networks: {default: {aliases: [shard-1]}}

  merge:
    <<: *python
    command: ["merge"]
