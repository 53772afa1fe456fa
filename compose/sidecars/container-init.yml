# Copies container-init into a volume and exits, so that any image can use it as its entrypoint.
# docs/fragments.md shows how to use this fragment.
services:
  container-init:
    image: ${CONTAINER_INIT_IMAGE:-container-init:0.1.0}
    command: ["install", "/opt/container-init"]
    network_mode: none
    restart: on-failure:3
    # The exit code reports whether the copy succeeded.
    healthcheck: {disable: true}
    mem_limit: 64m
    cpus: 0.5
    pids_limit: 32
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
