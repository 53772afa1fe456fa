services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
  elector:
    extends: {file: patterns/compose/sidecars/leader-elector.yml, service: leader-elector}
    # A short lease, for a quick demonstration. Use 15s or more, which outlasts a stall.
    command: [--backend, single, --ttl, 2s]
  app:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [bash, /app/job.sh]
    init: true
    restart: unless-stopped
    volumes: [".:/app:ro", "results:/results"]
    network_mode: service:pod
    depends_on: {elector: {condition: service_healthy}}
volumes: {results: {}}
