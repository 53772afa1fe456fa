# Three unmodified programs get the same management interface.
# container-init/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

x-started-by-container-init: &started-by-container-init
  <<: *hardened
  # A program that was stopped with `ctl` stays stopped.
  restart: on-failure
  depends_on:
    container-init: {condition: service_completed_successfully}
  # The time that the program gets to finish its work.
  stop_grace_period: 30s
  healthcheck:
    test: ["CMD", "/init/container-init", "healthcheck", "ready"]
    interval: 5s
    timeout: 5s
    retries: 30

services:
  container-init:
    extends: {file: sidecars/container-init.yml, service: container-init}
    # A new volume inherits the owner of its first mount point. In this image, both directories
    # belong to user 65532.
    volumes: ["init:/opt/container-init", "state:/var/lib/container-init"]

  redis:
    <<: *started-by-container-init
    image: ${REDIS_IMAGE:-redis:7.2}
    entrypoint:
      - /init/container-init
      - --ready=exec:redis-cli -e ping
      - --save-dir=/state
      - --save=exec:redis-cli -e save >&2 && cat /data/dump.rdb
      - --save-after-exit=exec:cat /data/dump.rdb
      # After a crash, dump.rdb can be newer than the saved state, so it is never overwritten.
      - |-
        --restore=exec:if [ ! -e /data/dump.rdb ]; then
          cd /data && cat > new.rdb && if [ -s new.rdb ]; then mv new.rdb dump.rdb; fi
        elif tail -n +2 /state/container-init.state | head -c -73 | cmp -s - /data/dump.rdb; then
          cat > /dev/null
        fi
      - --
    # With a save rule, Redis writes dump.rdb on exit, including every acknowledged write.
    command: ["redis-server", "--dir", "/data", "--save", "86400 1", "--protected-mode", "no"]
    volumes: ["init:/init:ro", "state:/state"]
    tmpfs: ["/data:uid=65532,gid=65532,mode=0700,size=16m"]
    mem_limit: 96m
    cpus: 0.5
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::9671"]

  web:
    <<: *started-by-container-init
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    entrypoint:
      - /init/container-init
      - --wait-for=tcp://redis:6379
      - --ready=http://127.0.0.1:8000/health
      - --metrics-from=http://127.0.0.1:8000/metrics
      - --
    command: ["python3", "/app/web.py"]
    depends_on:
      container-init: {condition: service_completed_successfully}
      # Redis stops last, so that requests in flight can finish.
      redis: {condition: service_started}
    volumes: ["init:/init:ro", "./container-init:/app:ro"]
    mem_limit: 96m
    cpus: 0.5
    ports: ["127.0.0.1::8000", "127.0.0.1::9671"]

  bank:
    <<: *started-by-container-init
    image: ${JDK_IMAGE:-eclipse-temurin:17-jdk}
    # A JVM prints a thread dump on SIGQUIT, and exits with code 143 on SIGTERM.
    entrypoint:
      - /init/container-init
      - --startup=tcp://127.0.0.1:8000
      - --live=http://127.0.0.1:8000/health
      - --dump-signal=QUIT
      - --exit-map=143=0
      - --
    command: ["java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "/app/Bank.java"]
    volumes: ["init:/init:ro", "./container-init:/app:ro"]
    mem_limit: 256m
    cpus: 1.0
    ports: ["127.0.0.1::8000", "127.0.0.1::9671"]

  prometheus:
    <<: *hardened
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.14.0}
    entrypoint: ["prometheus"]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/tmp/data
      - --storage.tsdb.retention.time=1h
    # A new volume at /tmp is world-writable.
    volumes: ["./container-init:/etc/prometheus:ro", "prometheus:/tmp"]
    mem_limit: 512m
    cpus: 0.5
    ports: ["127.0.0.1::9090"]
    healthcheck:
      test: ["CMD", "promtool", "query", "instant", "http://127.0.0.1:9090", "vector(1)"]
      interval: 5s
      timeout: 5s
      retries: 10

volumes:
  init: {}
  prometheus: {}
  state: {}
