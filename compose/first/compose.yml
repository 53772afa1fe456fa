# The first example: an application that sends statsd gets a /metrics endpoint. `cargo xtask try` starts it.
services:
  pod:
    extends: {file: ../sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1:${PORT:-9102}:9102"]
  metrics:
    extends: {file: ../sidecars/metrics-adapter.yml, service: metrics-adapter}
  app:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [bash, -c, 'while sleep 1; do echo "orders:1|c" > /dev/udp/127.0.0.1/8125; done']
    init: true
    restart: unless-stopped
    network_mode: service:pod
    depends_on: {metrics: {condition: service_healthy}}
