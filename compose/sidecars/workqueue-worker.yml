# The queue of workqueue-worker in the network of the service `pod`, at localhost:8650. Mount the directory with
# pipeline.yml at /etc/workqueue-worker, and a named volume at /workqueue.
# docs/fragments.md shows how to use this fragment.
services:
  workqueue-worker:
    image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
    network_mode: service:pod
    environment:
      WORKQUEUE_WORKER_EXIT_ON_NETWORK_LOSS: "true"
      WORKQUEUE_WORKER_WATCH_INTERVAL: 2s
      WORKQUEUE_WORKER_CONFIG: /etc/workqueue-worker/pipeline.yml
    command: ["serve"]
    restart: unless-stopped
    # Longer than the process's own grace period (--grace).
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/workqueue-worker", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 2m
    mem_limit: 512m
    cpus: 1.0
    pids_limit: 128
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
