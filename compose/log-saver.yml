# Archives the log files of a web server to object storage.
# log-saver/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

services:
  pod:
    extends: {file: sidecars/pod.yml, service: pod}
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::8080", "127.0.0.1::9641"]

  log-sidecar:
    extends: {file: sidecars/log-sidecar.yml, service: log-sidecar}
    # The store accepts this key and this secret: see log-saver/identities.json.
    environment:
      AWS_ACCESS_KEY_ID: any
      AWS_SECRET_ACCESS_KEY: any
    volumes: ["logs:/logs", "journal:/var/lib/log-sidecar", "./log-saver:/etc/log-sidecar:ro"]
    # The store starts first and stops last, so that the last lines are saved.
    depends_on: [store]

  web:
    <<: *hardened
    image: ${NGINX_IMAGE:-nginx:1.27}
    command: ["sh", "/etc/web/run.sh"]
    network_mode: service:pod
    # A new volume inherits its permissions from the first image that mounts it. In the log-sidecar image, /logs is
    # world-writable.
    depends_on: [log-sidecar]
    volumes: ["logs:/logs", "./log-saver:/etc/web:ro"]
    tmpfs: ["/tmp:uid=65532,gid=65532"]
    mem_limit: 64m
    cpus: 0.5
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/8080"]
      interval: 5s
      timeout: 5s
      retries: 10

  store:
    <<: *hardened
    image: ${SEAWEEDFS_IMAGE:-chrislusf/seaweedfs:4.48}
    entrypoint: ["weed"]
    command:
      - server
      - -ip=127.0.0.1
      - -ip.bind=0.0.0.0
      - -dir=/tmp
      - -volume.max=20
      - -master.telemetry=false
      - -filer
      - -s3
      - -s3.config=/etc/store/identities.json
    # The image keeps this database in /data, which belongs to root.
    environment: {WEED_LEVELDB2_DIR: /tmp/filerldb2}
    # A new volume at /tmp is world-writable.
    volumes: ["./log-saver:/etc/store:ro", "store:/tmp"]
    mem_limit: 1g
    cpus: 1.0
    healthcheck:
      test: [CMD, wget, -q, -O, /dev/null, "http://127.0.0.1:8333/status"]
      interval: 5s
      timeout: 5s
      retries: 30

volumes:
  journal: {}
  logs: {}
  store: {}
