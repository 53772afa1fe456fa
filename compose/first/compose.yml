# The first example: an application that sends statsd gets a /metrics endpoint. `cargo xtask try` starts it.
services:
  metrics:
    image: ${METRICS_ADAPTER_IMAGE:-metrics-adapter:0.1.0}
    command: [--statsd-listen, ":8125"]
    ports: ["127.0.0.1:${PORT:-9102}:9102"]
    restart: unless-stopped
  app:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [bash, -c, 'while sleep 1; do echo "orders:1|c" > /dev/udp/metrics/8125; done']
    init: true
    restart: unless-stopped
    depends_on: [metrics]
