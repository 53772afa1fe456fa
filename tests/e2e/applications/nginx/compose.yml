services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::8000"]
  logs:
    extends: {file: patterns/compose/sidecars/log-sidecar.yml, service: log-sidecar}
    volumes: ["logs:/logs:ro", "./log-sidecar:/etc/log-sidecar:ro", "journal:/var/lib/log-sidecar"]
    group_add: ["101"]
  app:
    image: ${NGINX_IMAGE:-nginx:1.27}
    # Only the user and the group of nginx may read its log.
    command: [sh, -c, "umask 027 && exec nginx -e stderr -c /app/nginx.conf"]
    user: "101:101"
    restart: unless-stopped
    volumes: [".:/app:ro", "logs:/logs"]
    network_mode: service:pod
    depends_on: [logs]
volumes: {logs: {}, journal: {}}
