# Copies workqueue-worker into a volume and exits, so that any image can be a worker.
# images/workqueue-worker/README.md has the lines to copy, and docs/compose.md says more.
services:
  workqueue-install:
    image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
    command: ["install", "/tools"]
    network_mode: none
    restart: on-failure:3
    # The exit code says whether the copy was made.
    healthcheck: {disable: true}
    mem_limit: 64m
    cpus: 0.5
    pids_limit: 32
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
