# ../log-sidecar.yml without its anonymous volume, which podman-compose cannot replace.
# Mount a named volume at /var/lib/log-sidecar.
services:
  log-sidecar:
    image: ${LOG_SIDECAR_IMAGE:-log-sidecar:0.1.0}
    network_mode: service:pod
    environment:
      LOG_SIDECAR_EXIT_ON_NETWORK_LOSS: "true"
      LOG_SIDECAR_WATCH_INTERVAL: 2s
      LOG_SIDECAR_CONFIG: /etc/log-sidecar/log-sidecar.yml
      LOG_SIDECAR_STATE_DIR: /var/lib/log-sidecar/journal
    group_add: ["0", "4"]
    cpu_shares: 256
    restart: unless-stopped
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
