# Copies container-init into a volume and ends, so that any image can start its program with it.
# images/container-init/README.md has the lines to copy, and docs/compose.md says more.
services:
  container-init:
    image: ${CONTAINER_INIT_IMAGE:-container-init:0.1.0}
    command: ["install", "/opt/container-init"]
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
