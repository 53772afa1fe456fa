services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::8000", "127.0.0.1::9102", "127.0.0.1::9621"]
  cache:
    extends: {file: patterns/compose/sidecars/ambassador-proxy.yml, service: ambassador-proxy}
    volumes: ["./proxy:/etc/ambassador-proxy:ro"]
    depends_on: [redis]
  metrics:
    extends: {file: patterns/compose/sidecars/metrics-adapter.yml, service: metrics-adapter}
  logs:
    extends: {file: patterns/compose/sidecars/log-sidecar.yml, service: log-sidecar}
    volumes: ["logs:/logs:ro", "./log-sidecar:/etc/log-sidecar:ro", "journal:/var/lib/log-sidecar"]
  app:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [env, PYTHONPATH=/app/packages, python3, /app/shop.py]
    user: "1000:1000"
    init: true
    restart: unless-stopped
    volumes: [".:/app:ro", "logs:/logs"]
    network_mode: service:pod
    depends_on: {cache: {condition: service_healthy}, metrics: {condition: service_healthy}, logs: {condition: service_started}}
  redis: {image: "${REDIS_IMAGE:-redis:7.2}", command: [redis-server, --protected-mode, "no"]}
volumes: {logs: {}, journal: {}}
