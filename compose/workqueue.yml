# Runs a program that turns one file into another as a stage of a work queue.
# workqueue/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 128
  restart: unless-stopped
  # Longer than the process's own grace period (--grace).
  stop_grace_period: 30s

x-worker: &worker
  <<: *hardened
  image: ${PYTHON_IMAGE:-python:3.12-slim}
  entrypoint: ["/tools/workqueue-worker", "work"]
  environment: &worker-environment
    WORKQUEUE_WORKER_URL: http://pod:8650
    WORKQUEUE_WORKER_TOKEN_FILE: /etc/workqueue/tokens
    WORKQUEUE_WORKER_STATE: /data/worker
    WORKQUEUE_WORKER_JOBS: "2"
  volumes:
    - "tools:/tools:ro"
    - "data:/data"
    - "./workqueue:/etc/workqueue:ro"
    - "./workqueue:/app:ro"
  # A tmpfs counts as memory. With a size, an oversized input is postponed instead of killing the worker.
  tmpfs: ["/tmp:uid=65532,gid=65532,size=96m"]
  mem_limit: 128m
  cpus: 0.5
  depends_on:
    install: {condition: service_completed_successfully}
    # A worker stops before the queue, so it can deliver its last results.
    workqueue-worker: {condition: service_started}
  healthcheck:
    test: ["CMD", "/tools/workqueue-worker", "healthcheck"]
    interval: 5s
    timeout: 5s
    retries: 30

services:
  # A new volume takes its owner from the directory at which it is first mounted. In this image, both directories
  # belong to user 65532.
  install:
    extends: {file: sidecars/workqueue-install.yml, service: workqueue-install}
    volumes: ["tools:/tools", "data:/workqueue"]

  pod:
    extends: {file: sidecars/pod.yml, service: pod}
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::8650", "127.0.0.1::9651"]

  workqueue-worker:
    extends: {file: sidecars/workqueue-worker.yml, service: workqueue-worker}
    environment:
      WORKQUEUE_WORKER_LISTEN: 0.0.0.0:8650
      WORKQUEUE_WORKER_TOKEN_FILE: /etc/workqueue-worker/tokens
    volumes: ["queue:/workqueue", "./workqueue:/etc/workqueue-worker:ro"]

  worker-0:
    <<: *worker

  worker-1:
    <<: *worker
    environment:
      <<: *worker-environment
      # The workers share the volume `data`, and each needs its own state directory.
      WORKQUEUE_WORKER_STATE: /data/another-worker

volumes:
  tools: {}
  data: {}
  queue: {}
