# Copies leader-elector into a volume and exits, so that any image can run a command with `leader-elector exec`.
# See docs/leader-elector/exec.md and docs/fragments.md for details.
services:
  leader-elector-install:
    image: ${LEADER_ELECTOR_IMAGE:-leader-elector:0.1.0}
    command: ["install", "/tools"]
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
