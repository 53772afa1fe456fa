# log-sidecar in the network of the service `pod`. Mount the directory with log-sidecar.yml at /etc/log-sidecar,
# and a named volume for the journal at /var/lib/log-sidecar.
# docs/fragments.md shows how to use this fragment.
services:
  log-sidecar:
    image: ${LOG_SIDECAR_IMAGE:-log-sidecar:0.1.0}
    network_mode: service:pod
    environment:
      LOG_SIDECAR_EXIT_ON_NETWORK_LOSS: "true"
      LOG_SIDECAR_WATCH_INTERVAL: 2s
      LOG_SIDECAR_CONFIG: /etc/log-sidecar/log-sidecar.yml
      LOG_SIDECAR_STATE_DIR: /var/lib/log-sidecar/journal
    # Log files often belong to the groups root and adm.
    group_add: ["0", "4"]
    # A quarter of the default weight, so the application gets most of a busy CPU. The health check runs with this
    # weight too, and times out with a much lower one.
    cpu_shares: 256
    restart: unless-stopped
    # The time that log-sidecar gets to save the last lines.
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/log-sidecar", "healthcheck"]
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
