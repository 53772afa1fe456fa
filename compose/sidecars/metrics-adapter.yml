# metrics-adapter in the network of the service `pod`. It receives statsd at localhost:8125 and localhost:9125, and
# Prometheus reads port 9102 of the pod.
# images/metrics-adapter/README.md has the lines to copy, and docs/compose.md says more.
services:
  metrics-adapter:
    image: ${METRICS_ADAPTER_IMAGE:-metrics-adapter:0.1.0}
    network_mode: service:pod
    environment:
      METRICS_ADAPTER_EXIT_ON_NETWORK_LOSS: "true"
      METRICS_ADAPTER_WATCH_INTERVAL: 2s
      METRICS_ADAPTER_STATSD_LISTEN: ":8125,:9125"
      # Each JVM that the adapter reads also gets the metrics of jmx_exporter's Java agent.
      METRICS_ADAPTER_JVM_METRICS: "true"
      # The series must fit into the memory of the container.
      METRICS_ADAPTER_SERIES_BYTES_MAX: 64M
    restart: unless-stopped
    # Longer than the 25 seconds that the process itself may take to stop.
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
