# A work queue that survives the loss of a machine.
# workqueue-redis/README.md is a tour of this recipe.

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
    WORKQUEUE_WORKER_URL: http://queue:8650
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
    workqueue-worker-0: {condition: service_started}
    workqueue-worker-1: {condition: service_started}
  healthcheck:
    test: ["CMD", "/tools/workqueue-worker", "healthcheck"]
    interval: 5s
    timeout: 5s
    retries: 30

# The queue needs no pod. Each service resets `network_mode` itself: Compose before 5.1.4 ignores `!reset` in an anchor.
x-queue: &queue
  extends: {file: sidecars/workqueue-worker.yml, service: workqueue-worker}
  # Workers find both processes under this name.
  networks: {default: {aliases: [queue]}}
  ports: ["127.0.0.1::8650"]
  environment:
    WORKQUEUE_WORKER_LISTEN: 0.0.0.0:8650
    WORKQUEUE_WORKER_STORE: redis+cluster://redis-0,redis-1,redis-2
    WORKQUEUE_WORKER_TOKEN_FILE: /etc/workqueue/tokens
  depends_on:
    install: {condition: service_completed_successfully}
    cluster: {condition: service_completed_successfully}

x-redis: &redis
  <<: *hardened
  image: ${REDIS_IMAGE:-redis:7.2}
  command: ["sh", "/etc/redis-cluster/node.sh"]
  mem_limit: 256m
  cpus: 0.5
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 5s
    timeout: 5s
    retries: 30

services:
  # A new volume takes its owner from the directory at which it is first mounted. In this image, both directories
  # belong to user 65532.
  install:
    extends: {file: sidecars/workqueue-install.yml, service: workqueue-install}
    volumes: ["tools:/tools", "data:/workqueue"]

  # Each process has a volume for its copy of the queue. Both share `data` for large files (`blobs` in the pipeline).
  workqueue-worker-0:
    <<: *queue
    network_mode: !reset null
    volumes:
      - "queue-0:/workqueue"
      - "data:/data"
      - "./workqueue-redis:/etc/workqueue-worker:ro"
      - "./workqueue:/etc/workqueue:ro"

  workqueue-worker-1:
    <<: *queue
    network_mode: !reset null
    volumes:
      - "queue-1:/workqueue"
      - "data:/data"
      - "./workqueue-redis:/etc/workqueue-worker:ro"
      - "./workqueue:/etc/workqueue:ro"

  # A new volume at /var/tmp is world-writable.
  redis-0: {<<: *redis, volumes: ["redis-0:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}
  redis-1: {<<: *redis, volumes: ["redis-1:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}
  redis-2: {<<: *redis, volumes: ["redis-2:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}
  redis-3: {<<: *redis, volumes: ["redis-3:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}
  redis-4: {<<: *redis, volumes: ["redis-4:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}
  redis-5: {<<: *redis, volumes: ["redis-5:/var/tmp", "./workqueue-redis:/etc/redis-cluster:ro"]}

  # Bootstraps the cluster on the first start.
  cluster:
    <<: *redis
    command: ["sh", "/etc/redis-cluster/create.sh"]
    volumes: ["./workqueue-redis:/etc/redis-cluster:ro"]
    restart: on-failure:3
    healthcheck: {disable: true}
    depends_on:
      redis-0: {condition: service_healthy}
      redis-1: {condition: service_healthy}
      redis-2: {condition: service_healthy}
      redis-3: {condition: service_healthy}
      redis-4: {condition: service_healthy}
      redis-5: {condition: service_healthy}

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
  queue-0: {}
  queue-1: {}
  redis-0: {}
  redis-1: {}
  redis-2: {}
  redis-3: {}
  redis-4: {}
  redis-5: {}
