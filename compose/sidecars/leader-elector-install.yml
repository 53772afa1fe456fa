# Copies leader-elector into a volume and ends, so that a program in any image runs only while it leads.
# docs/leader-elector/exec.md has the lines to copy, and docs/compose.md says more.
services:
  leader-elector-install:
    image: ${LEADER_ELECTOR_IMAGE:-leader-elector:0.1.0}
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
