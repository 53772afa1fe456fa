# Holds the network that an application and its sidecars share, as a pod does in Kubernetes. Publish the ports of all
# containers here. Other services reach them under the name of this service. docs/compose.md has the lines to copy.
services:
  pod:
    image: ${CONTAINER_INIT_IMAGE:-container-init:0.1.0}
    command: ["--idle"]
    restart: unless-stopped
    healthcheck:
      test: ["CMD", "/container-init", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 2m
    mem_limit: 32m
    cpus: 0.5
    pids_limit: 32
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
