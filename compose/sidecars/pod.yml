# Holds the network namespace that an application and its sidecars share, like a Kubernetes pod. Publish the ports of
# all these containers here. Other services reach them by this service's name. See docs/fragments.md for an example.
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
