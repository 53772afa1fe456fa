# ambassador-proxy in the network namespace of `pod`. Mount the directory with nutcracker.yml at /etc/ambassador-proxy.
# docs/fragments.md shows how to use this fragment.
services:
  ambassador-proxy:
    image: ${AMBASSADOR_PROXY_IMAGE:-ambassador-proxy:0.1.0}
    network_mode: service:pod
    environment:
      AMBASSADOR_PROXY_EXIT_ON_NETWORK_LOSS: "true"
      AMBASSADOR_PROXY_CONFIG: /etc/ambassador-proxy/nutcracker.yml
    restart: unless-stopped
    # Must exceed the proxy's own grace period (--grace).
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/ambassador-proxy", "healthcheck"]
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
