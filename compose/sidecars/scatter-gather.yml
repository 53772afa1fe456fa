# Runs scatter-gather on port 8080 in the network of the `pod` service. Mount the directory that contains routes.yml
# at /etc/scatter-gather.
# docs/fragments.md shows how to use this fragment.
services:
  scatter-gather:
    image: ${SCATTER_GATHER_IMAGE:-scatter-gather:0.1.0}
    network_mode: service:pod
    environment:
      SCATTER_GATHER_EXIT_ON_NETWORK_LOSS: "true"
      SCATTER_GATHER_WATCH_INTERVAL: 2s
      SCATTER_GATHER_CONFIG: /etc/scatter-gather/routes.yml
    restart: unless-stopped
    # Longer than the process's own grace period (--grace).
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/scatter-gather", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 2m
    mem_limit: 256m
    cpus: 1.0
    pids_limit: 64
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
