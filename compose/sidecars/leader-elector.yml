# Runs leader-elector in the network of the `pod` service, at localhost:4040. Each instance needs a unique --id.
# For Raft, mount a named volume at /var/lib/leader-elector.
# docs/fragments.md shows how to use this fragment.
services:
  leader-elector:
    image: ${LEADER_ELECTOR_IMAGE:-leader-elector:0.1.0}
    network_mode: service:pod
    environment:
      LEADER_ELECTOR_EXIT_ON_NETWORK_LOSS: "true"
      LEADER_ELECTOR_WATCH_INTERVAL: 2s
    restart: unless-stopped
    # Must exceed the sidecar's own grace period (--grace).
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/leader-elector", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 2m
    mem_limit: 128m
    cpus: 0.5
    pids_limit: 64
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
