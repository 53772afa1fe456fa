# WORK QUEUE ON REDIS: a queue that goes on when a machine is lost
#
# The words of texts are counted as in compose/workqueue.yml. Here the items are in a Redis Cluster of six
# nodes, three of which are replicas. Two processes answer for the queue: one serves it, and the other one
# passes requests on and is ready to take its place.
#
# Type the commands below in the root folder of this repository, in one terminal and in this order.
# Lines that begin with `#` show what a command prints, with `...` for any text. With docker-compose
# 1.29, type `docker-compose` instead of `docker compose`.
#
# 1. Start
#
# Build the image, which takes a few minutes the first time. Leave this step out if this file comes
# from a release, because it names a published image then:
#
#     cargo xtask images workqueue-worker
#
# Only if Docker cannot pull public images here: build replacements from Debian packages.
#
#     eval "$(cargo xtask images --main-containers | grep '^export')"
#
# Start the containers:
#
#     export COMPOSE_FILE=compose/workqueue-redis.yml COMPOSE_PROJECT_NAME=words-on-redis
#     docker compose up -d
#
# 2. Use
#
# Write texts to a folder, submit them, and wait until all are counted:
#
#     docker compose exec -T worker-0 python3 /app/words.py texts /data/texts 12
#     docker compose exec -T worker-0 /tools/workqueue-worker submit /data/texts --run first
#     # after a few seconds: run=first new=12 known=0
#     docker compose exec -T worker-0 /tools/workqueue-worker wait first
#     # done=... dead=0 cancelled=0 left=0
#
# 3. Break
#
# Submit other texts, and kill a process of the queue and a Redis server while they are being counted. The
# other process and a replica take their places, and each word is still counted once:
#
#     docker compose exec -T worker-0 python3 /app/words.py texts /data/more 40
#     docker compose exec -T worker-0 /tools/workqueue-worker submit --run more /data/more
#     docker compose kill workqueue-worker-0 redis-0
#     docker compose start redis-0
#     docker compose exec -T worker-1 /tools/workqueue-worker wait more
#     # after a few seconds: ...dead=0 cancelled=0 left=0
#     docker compose exec -T worker-1 python3 /app/words.py compare /data/more /data/results/total
#     # the same
#     docker compose start workqueue-worker-0
#
# 4. Use your own application
#
# compose/workqueue.yml says how. For a Redis server of your own, remove the services redis-0 to redis-5 and
# `cluster`, and change `--store`. images/workqueue-worker/README.md describes all settings.
#
# 5. Remove
#
#     docker compose down --volumes
#     unset COMPOSE_FILE COMPOSE_PROJECT_NAME

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 128
  restart: "no"
  # Longer than the 25 seconds that the process itself may take to stop.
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
    - "./workqueue/words.py:/app/words.py:ro"
  tmpfs: [/tmp]
  mem_limit: 128m
  cpus: 0.5
  depends_on:
    install: {condition: service_completed_successfully}
  healthcheck:
    test: ["CMD", "/tools/workqueue-worker", "healthcheck"]
    interval: 2s
    timeout: 5s
    retries: 30

x-queue: &queue
  <<: *hardened
  image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
  command:
    - serve
    - --config=/etc/workqueue/pipeline.yml
    - --listen=0.0.0.0:8650
    - --store=redis+cluster://redis-0,redis-1,redis-2
    # An answer means that a replica has the change as well.
    - --redis-durability=wait:1
    - --state=/tmp/copy
  environment:
    WORKQUEUE_WORKER_TOKEN_FILE: /etc/tokens
  volumes:
    # The folder for large files, see `blobs` in the pipeline. Both processes need it.
    - "data:/data"
    - "./workqueue-redis:/etc/workqueue:ro"
    - "./workqueue/tokens:/etc/tokens:ro"
  tmpfs: ["/tmp:mode=1777"]
  # Workers find both processes under this name, and may ask either.
  networks: {default: {aliases: [queue]}}
  ports: ["127.0.0.1::8650"]
  mem_limit: 64m
  cpus: 0.5
  depends_on:
    cluster: {condition: service_completed_successfully}
  healthcheck:
    test: ["CMD", "/workqueue-worker", "healthcheck"]
    interval: 2s
    timeout: 5s
    retries: 30

x-redis: &redis
  <<: *hardened
  image: ${REDIS_IMAGE:-redis:7.2}
  # The host name is a part of the folder, so that a container finds its data when it starts again.
  command:
    - sh
    - -c
    - >-
      mkdir -p "/data/redis/$$HOSTNAME" && cd "/data/redis/$$HOSTNAME" &&
      exec redis-server --cluster-enabled yes --cluster-node-timeout 3000 --appendonly yes --save ""
      --protected-mode no
  volumes: ["data:/data"]
  mem_limit: 64m
  cpus: 0.3
  depends_on:
    install: {condition: service_completed_successfully}
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 2s
    timeout: 5s
    retries: 30

services:
  # Copies workqueue-worker into the volume `tools`, for images that do not have it. This container
  # uses both volumes first: a new volume takes its owner from the folder at which it is mounted
  # first, and in this image these folders belong to user 65532.
  install:
    <<: *hardened
    image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
    command: ["install", "/tools"]
    healthcheck: {disable: true}
    volumes: ["tools:/tools", "data:/workqueue"]
    mem_limit: 32m
    cpus: 0.5

  workqueue-worker-0: *queue
  workqueue-worker-1: *queue

  redis-0: *redis
  redis-1: *redis
  redis-2: *redis
  redis-3: *redis
  redis-4: *redis
  redis-5: *redis

  # Makes a cluster of the servers, unless they are one already.
  cluster:
    <<: *redis
    command:
      - sh
      - -ec
      - |
        redis-cli -h redis-0 cluster info | grep -q cluster_state:ok && exit 0
        nodes=
        for number in 0 1 2 3 4 5; do
          address=$$(getent hosts redis-$$number | cut -d ' ' -f 1)
          nodes="$$nodes $$address:6379"
        done
        redis-cli --cluster create $$nodes --cluster-replicas 1 --cluster-yes
        until redis-cli -h redis-0 cluster info | grep -q cluster_state:ok; do sleep 0.2; done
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
      # The workers share the volume `data`, and each needs a folder of its own there.
      WORKQUEUE_WORKER_STATE: /data/another-worker

volumes:
  tools: {}
  data: {}
