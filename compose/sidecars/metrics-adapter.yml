# metrics-adapter in the network of the service `pod`. It receives statsd at localhost:8125 and localhost:9125, and
# Prometheus scrapes port 9102 of the pod.
# docs/fragments.md shows how to use this fragment.
services:
  metrics-adapter:
    image: ${METRICS_ADAPTER_IMAGE:-metrics-adapter:0.1.0}
    network_mode: service:pod
    environment:
      METRICS_ADAPTER_EXIT_ON_NETWORK_LOSS: "true"
      METRICS_ADAPTER_WATCH_INTERVAL: 2s
      METRICS_ADAPTER_STATSD_LISTEN: ":8125,:9125"
      # Export the jvm_* and process_* metrics of jmx_exporter's Java agent for each JVM input.
      METRICS_ADAPTER_JVM_METRICS: "true"
      # The series must fit within mem_limit.
      METRICS_ADAPTER_SERIES_BYTES_MAX: 64M
    restart: unless-stopped
    # Longer than the adapter's own grace period.
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "/metrics-adapter", "healthcheck"]
      interval: 5s
      timeout: 5s
      retries: 3
      start_period: 2m
    mem_limit: 256m
    cpus: 0.5
    pids_limit: 64
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    user: "65532:65532"
