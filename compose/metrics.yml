# Prometheus scrapes applications that have no Prometheus support.
# metrics/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

x-pod: &pod
  extends: {file: sidecars/pod.yml, service: pod}
  # Each port is published on a free host port, on 127.0.0.1.
  ports: ["127.0.0.1::8000", "127.0.0.1::9102", "127.0.0.1::9631"]

x-metrics-adapter: &metrics-adapter
  extends: {file: sidecars/metrics-adapter.yml, service: metrics-adapter}
  # These limits are variables, because the exporters' command lines have no flags for them.
  environment:
    METRICS_ADAPTER_SERIES_MAX: "5000"
    METRICS_ADAPTER_FAMILY_SERIES_MAX: "1000"
  volumes: ["./metrics:/etc/metrics-adapter:ro"]
  mem_limit: 64m

services:
  # Prometheus finds the pods under the names of their applications.
  pod-0:
    <<: *pod
    networks: {default: {aliases: [shop]}}

  pod-1:
    <<: *pod
    networks: {default: {aliases: [mailer]}}

  shop:
    <<: *hardened
    image: ${JDK_IMAGE:-eclipse-temurin:17-jdk}
    # JMX listens on 127.0.0.1, where only metrics-adapter can reach it.
    command:
      - java
      - -Xmx64m
      - -XX:+UseSerialGC
      - -XX:TieredStopAtLevel=1
      - -XX:-UsePerfData
      - -Dcom.sun.management.jmxremote.host=127.0.0.1
      - -Dcom.sun.management.jmxremote.port=9010
      - -Dcom.sun.management.jmxremote.rmi.port=9010
      - -Dcom.sun.management.jmxremote.authenticate=false
      - -Dcom.sun.management.jmxremote.ssl=false
      - -Djava.rmi.server.hostname=127.0.0.1
      - /app/Shop.java
    network_mode: service:pod-0
    volumes: ["./metrics:/app:ro"]
    mem_limit: 256m
    cpus: 1.0
    healthcheck:
      # The image has no HTTP client, but bash can open a connection.
      test:
        - CMD
        - bash
        - -c
        - >-
          exec 3<>/dev/tcp/127.0.0.1/8000 && printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3 &&
          read -r -t 2 line <&3 && [[ $$line == *" 200 "* ]]
      interval: 5s
      timeout: 5s
      retries: 20

  metrics-adapter-0:
    <<: *metrics-adapter
    network_mode: service:pod-0
    command: ["jmx_exporter", "9102", "/etc/metrics-adapter/rules.yml"]

  mailer:
    <<: *hardened
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: ["python3", "/app/mailer.py"]
    network_mode: service:pod-1
    depends_on:
      metrics-adapter-1: {condition: service_started}
    volumes: ["./metrics:/app:ro"]
    mem_limit: 96m
    cpus: 0.5
    healthcheck:
      # This runs often, so it imports as little as possible.
      test: ["CMD", "python3", "-ISc", "import socket; socket.create_connection(('127.0.0.1', 8000), 5)"]
      interval: 5s
      timeout: 5s
      retries: 10

  metrics-adapter-1:
    <<: *metrics-adapter
    network_mode: service:pod-1
    command:
      - statsd_exporter
      - --statsd.mapping-config=/etc/metrics-adapter/mapping.yml
      # The kernel may grant less: see the setting net.core.rmem_max of the host.
      - --statsd.read-buffer=4194304

  prometheus:
    <<: *hardened
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.14.0}
    # Versions before 3.8 reject the setting scrape_native_histograms, and have a flag instead. For those versions, the
    # shell removes the setting from a copy of the file.
    entrypoint: ["sh", "-c"]
    command:
      - |
        set -- --storage.tsdb.path=/tmp/data --storage.tsdb.retention.time=1h
        file=/etc/prometheus/prometheus.yml
        if promtool check config $$file 2>&1 | grep -q 'scrape_native_histograms not found'; then
          grep -v scrape_native_histograms $$file > /tmp/prometheus.yml
          file=/tmp/prometheus.yml
          set -- "$$@" --enable-feature=native-histograms
        fi
        exec prometheus --config.file=$$file "$$@"
    # A new volume at /tmp is world-writable.
    volumes: ["./metrics:/etc/prometheus:ro", "prometheus:/tmp"]
    mem_limit: 512m
    cpus: 0.5
    ports: ["127.0.0.1::9090"]
    healthcheck:
      test: ["CMD", "promtool", "query", "instant", "http://127.0.0.1:9090", "vector(1)"]
      interval: 5s
      timeout: 5s
      retries: 10

volumes:
  prometheus: {}
