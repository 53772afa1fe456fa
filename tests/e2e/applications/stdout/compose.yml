services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
  logs:
    extends: {file: patterns/compose/sidecars/log-sidecar.yml, service: log-sidecar}
    volumes: ["logs:/logs:ro", "./log-sidecar:/etc/log-sidecar:ro", "saved:/var/lib/log-sidecar"]
  init:
    extends: {file: patterns/compose/sidecars/container-init.yml, service: container-init}
    volumes: ["init:/opt/container-init"]
  web:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    user: "1000:1000"
    entrypoint: [/init/container-init, --interface=off, --, sh, /sidecars/log-stdout.sh, /logs/web.log]
    command: [python3, -u, -m, http.server, "8000"]
    stop_grace_period: 30s
    volumes: ["logs:/logs", "init:/init:ro", "./patterns/compose/sidecars:/sidecars:ro"]
    depends_on: {logs: {condition: service_started}, init: {condition: service_completed_successfully}}
volumes: {logs: {}, saved: {}, init: {}}
