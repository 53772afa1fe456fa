# A document search that uses all seven images. README.md explains it.

x-program: &program
  image: ${PYTHON_IMAGE:-python:3.12-slim}
  entrypoint: [/tools/container-init, "--ready=tcp://127.0.0.1:8000", --]
  healthcheck: {test: [CMD, /tools/container-init, healthcheck, ready], interval: 10s, start_period: 2m}
  depends_on: {install-init: &installed {condition: service_completed_successfully}}
  restart: unless-stopped
  stop_grace_period: 30s
  user: "65532:65532"
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 128m
  cpus: 1.0
  pids_limit: 128

# The queue needs no pod. Each service resets `network_mode` itself: Compose before 5.1.4 ignores `!reset` in an anchor.
x-queue: &queue
  extends: {file: ../sidecars/workqueue-worker.yml, service: workqueue-worker}
  environment: &queue-settings
    WORKQUEUE_WORKER_URL: http://queue:8650
    WORKQUEUE_WORKER_TOKEN_FILE: /etc/workqueue-worker/tokens

x-elector: &elector
  extends: {file: ../sidecars/leader-elector.yml, service: leader-elector}
  environment:
    LEADER_ELECTOR_PEERS: report-0=pod-0:4041,report-1=pod-1:4041,witness=witness:4041
    LEADER_ELECTOR_PEER_SECRET_FILE: /config/peer-secret

services:
  # These three copy their binaries into the volume `tools`, and exit.
  install-init:
    extends: {file: ../sidecars/container-init.yml, service: container-init}
    volumes: ["tools:/opt/container-init"]
  install-worker:
    extends: {file: ../sidecars/workqueue-install.yml, service: workqueue-install}
    volumes: ["tools:/tools"]
  install-elector:
    extends: {file: ../sidecars/leader-elector-install.yml, service: leader-elector-install}
    volumes: ["tools:/tools"]

  # The web server finds its sidecars on localhost. Each service stops before those in its `depends_on`.
  pod:
    extends: &pod {file: ../sidecars/pod.yml, service: pod}
    environment: {CONTAINER_INIT_POD_PAGE: "0.0.0.0:9600"}
    ports: ["127.0.0.1::8000", "127.0.0.1::9102", "127.0.0.1::9600"]
  web:
    <<: *program
    command: [python3, /app/web.py]
    network_mode: service:pod
    environment: {CONTAINER_INIT_EXIT_ON_NETWORK_LOSS: "true"}
    volumes: ["tools:/tools:ro", "./app:/app:ro", "data:/data", "logs:/logs"]
    depends_on: {install-init: *installed, search: &started {condition: service_started}, proxy: *started, metrics: *started, logs: *started}
  search:
    extends: {file: ../sidecars/scatter-gather.yml, service: scatter-gather}
    volumes: ["./config:/etc/scatter-gather:ro"]
    depends_on: [shard-0, shard-1]
  proxy:
    extends: {file: ../sidecars/ambassador-proxy.yml, service: ambassador-proxy}
    volumes: ["./config:/etc/ambassador-proxy:ro"]
    depends_on: [cache-0, cache-1]
  metrics:
    extends: {file: ../sidecars/metrics-adapter.yml, service: metrics-adapter}
  logs:
    extends: {file: ../sidecars/log-sidecar.yml, service: log-sidecar}
    volumes: ["./config:/etc/log-sidecar:ro", "logs:/logs:ro", "archive:/var/lib/log-sidecar"]

  # A new volume at /var/tmp is world-writable.
  shard-0: &shard
    <<: *program
    command: [python3, /app/shard.py, /var/tmp/index.db]
    volumes: ["tools:/tools:ro", "./app:/app:ro", "shard-0:/var/tmp"]
  shard-1:
    <<: *shard
    volumes: ["tools:/tools:ro", "./app:/app:ro", "shard-1:/var/tmp"]
  cache-0: &cache
    <<: *program
    image: ${MEMCACHED_IMAGE:-memcached:1.6}
    command: [memcached, --port=8000, --memory-limit=32]
    volumes: ["tools:/tools:ro"]
  cache-1: *cache

  # `uploads` submits each new file to the queue, and the worker indexes it. These services need no pod.
  queue:
    <<: *queue
    network_mode: !reset null
    command: [serve, --listen=0.0.0.0:8650]
    volumes: ["./config:/etc/workqueue-worker:ro", "queue:/workqueue"]
  uploads:
    <<: *queue
    network_mode: !reset null
    command: [submit, --watch, --include=*.json, /workqueue/uploads]
    healthcheck: {disable: true}
    # User 65532 owns /workqueue in this image. Docker gives the empty volume `data` that owner, so `web` can write to it.
    volumes: ["./config:/etc/workqueue-worker:ro", "data:/workqueue:ro"]
    depends_on: {queue: *started, web: {condition: service_healthy}}
  worker:
    <<: *program
    entrypoint: [/tools/workqueue-worker, work, --state=/tmp/worker, --jobs=2]
    healthcheck: {test: [CMD, /tools/workqueue-worker, healthcheck], interval: 10s, start_period: 2m}
    environment: *queue-settings
    tmpfs: [/tmp]
    volumes: ["tools:/tools:ro", "./app:/app:ro", "./config:/etc/workqueue-worker:ro"]
    depends_on: {install-worker: *installed, queue: *started, shard-0: *started, shard-1: *started}

  # One of two replicas runs the periodic job. The witness has the third vote.
  pod-0: {extends: *pod}
  elector-0:
    <<: *elector
    command: [--id=report-0]
    network_mode: service:pod-0
    volumes: ["./config:/config:ro", "elector-0:/var/lib/leader-elector"]
    depends_on: [witness]
  report-0: &report
    <<: *program
    entrypoint: [/tools/leader-elector, exec, --]
    command: [python3, /app/report.py]
    healthcheck: {disable: true}
    environment: {LEADER_ELECTOR_EXIT_ON_NETWORK_LOSS: "true"}
    volumes: ["tools:/tools:ro", "./app:/app:ro", "data:/data", "logs:/logs"]
    network_mode: service:pod-0
    depends_on: {install-elector: *installed, elector-0: *started, logs: *started, shard-0: *started, shard-1: *started}
  pod-1: {extends: *pod}
  elector-1:
    <<: *elector
    command: [--id=report-1]
    network_mode: service:pod-1
    volumes: ["./config:/config:ro", "elector-1:/var/lib/leader-elector"]
    depends_on: [witness]
  report-1:
    <<: *report
    network_mode: service:pod-1
    depends_on: {install-elector: *installed, elector-1: *started, logs: *started, shard-0: *started, shard-1: *started}
  witness:
    <<: *elector
    command: [--id=witness, --witness]
    network_mode: !reset null
    volumes: ["./config:/config:ro", "witness:/var/lib/leader-elector"]

volumes: {tools: {}, data: {}, logs: {}, archive: {}, queue: {}, shard-0: {}, shard-1: {}, elector-0: {}, elector-1: {}, witness: {}}
