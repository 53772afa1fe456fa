# Copies workqueue-worker into a volume and ends, so that any image can be a worker. docs/compose.md says more.
#
#   install:
#     extends: {file: patterns/compose/sidecars/workqueue-install.yml, service: workqueue-install}
#     volumes: ["tools:/tools"]
#   worker:
#     image: my-commands
#     entrypoint: ["/tools/workqueue-worker", "work", "--state=/tmp/worker", "--exit-on-network-loss"]
#     # The queue in the same pod has the default ports.
#     command: ["--probe-addr=127.0.0.1:0", "--admin-addr=127.0.0.1:0"]
#     restart: unless-stopped
#     network_mode: service:pod
#     volumes: ["tools:/tools:ro"]
#     depends_on: {install: {condition: service_completed_successfully}}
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
