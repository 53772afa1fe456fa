# CONTAINER-INIT: three unmodified programs get the same management interface
#
# Redis, a web service in Python and a bank in a JVM run in their usual images. A first container
# copies container-init into a volume, and the three start their programs with it. Each of them then
# has health checks, metrics and the command `ctl`. One Prometheus reads the metrics of all three.
#
# Type the commands below in the root folder of this repository, in one terminal and in this order.
# Lines that begin with `#` show what a command prints, with `...` for any text. With docker-compose
# 1.29, type `docker-compose` instead of `docker compose`. `cargo xtask demo container-init` runs a
# similar tour by itself and explains what happens.
#
# 1. Start
#
# Build the image, which takes a few minutes the first time. Leave this step out if this file comes
# from a release, because it names a published image then:
#
#     cargo xtask images container-init
#
# Only if Docker cannot pull public images here: build replacements from Debian packages.
#
#     eval "$(cargo xtask images --main-containers | grep '^export')"
#
# Start the containers, and ask for their ids and addresses:
#
#     export COMPOSE_FILE=compose/container-init.yml COMPOSE_PROJECT_NAME=init
#     docker compose up -d
#     REDIS=$(docker compose ps -q redis)
#     BANK=$(docker compose ps -q bank)
#     WEB=$(docker compose port web 8000)
#     WEB_PROBES=$(docker compose port web 9671)
#
# 2. Use
#
# Ask whether the programs are ready. container-init checks Redis with a command, and the other two
# over the network. Repeat a command until its program has started:
#
#     docker exec $REDIS /init/container-init healthcheck ready && echo ready
#     # after a few seconds: ready
#     docker exec $BANK /init/container-init healthcheck ready && echo ready
#     # after a few seconds: ready
#     curl -s -o /dev/null -w '%{http_code}\n' "http://$WEB_PROBES/readyz"
#     # after a few seconds: 200
#
# Visit the web service, which counts its visits in Redis. Its own metric is on one page with those
# that container-init measures:
#
#     curl -s -X POST "http://$WEB/visit"
#     # visits: 1
#     curl -s "http://$WEB_PROBES/metrics" | grep -E '^(web_visits|container_init_processes)' | sort
#     # container_init_processes 1
#     # web_visits_total 1
#
# Ask Prometheus how much memory each of the three programs uses:
#
#     PROMETHEUS=$(docker compose port prometheus 9090)
#     MEMORY='query=sort_desc(container_init_resident_memory_bytes)'
#     curl -s "http://$PROMETHEUS/api/v1/query" --data-urlencode "$MEMORY"
#     # after a few seconds: {"status":"success",..."job":"bank"..."job":"..."job":"...}
#
# 3. Break
#
# Pause Redis. The web service gets no answers, so it is not ready until Redis goes on:
#
#     docker exec $REDIS /init/container-init ctl pause --for 5m
#     curl -s -o /dev/null -w '%{http_code}\n' "http://$WEB_PROBES/readyz"
#     # after a few seconds: 503
#     docker exec $REDIS /init/container-init ctl resume
#     curl -s -o /dev/null -w '%{http_code}\n' "http://$WEB_PROBES/readyz"
#     # after a few seconds: 200
#
# Make two threads of the bank wait for each other, and find them in the thread dump of the JVM:
#
#     curl -s -X POST "http://$(docker compose port bank 8000)/deadlock"
#     # two transfers have started
#     docker exec $BANK /init/container-init ctl threads --dump | grep -A 4 'Java-level deadlock'
#     # after a few seconds: Found one Java-level deadlock:
#     # "transfer-to-...":
#
# Tell Redis that its machine goes away in 20 seconds. Redis has its data only in memory here.
# container-init saves the data in a volume, stops Redis, and restores the data at the next start:
#
#     docker exec $REDIS /init/container-init ctl preempt --deadline 20s
#     docker wait $REDIS
#     # 0
#     docker start $REDIS
#     curl -s "http://$WEB/"
#     # after a few seconds: visits: 1
#
# 4. Use your own application
#
# - Copy the service `web`, and replace its image and `command`. Keep the volume `init`.
# - `entrypoint` replaces the entry point of your image. If the image has one, write it at the
#   beginning of `command`.
# - Say with --ready how your application is checked. Remove --metrics-from if it has no metrics.
# - Add it to compose/container-init/prometheus.yml.
# - Your application runs as user 65532 and cannot write to its file system. If it has to, add
#   `tmpfs: [/tmp]` or a volume.
#
# images/container-init/README.md describes all checks, hooks and flags.
#
# 5. Remove
#
#     docker compose down --volumes
#     unset COMPOSE_FILE COMPOSE_PROJECT_NAME

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: "no"

x-started-by-container-init: &started-by-container-init
  <<: *hardened
  depends_on:
    container-init: {condition: service_completed_successfully}
  # Longer than the 25 seconds that container-init gives the program to stop.
  stop_grace_period: 30s
  healthcheck:
    test: ["CMD", "/init/container-init", "healthcheck", "ready"]
    interval: 2s
    timeout: 5s
    retries: 30

services:
  # Copies the binary into the volume `init`, and ends.
  container-init:
    <<: *hardened
    image: ${CONTAINER_INIT_IMAGE:-container-init:0.1.0}
    command: ["install", "/opt/container-init"]
    # A new volume takes its owner from the folder at which it is mounted first. In this image, both
    # folders belong to user 65532.
    volumes: ["init:/opt/container-init", "state:/var/lib/container-init"]
    stop_grace_period: 30s
    mem_limit: 64m
    cpus: 0.5
    healthcheck: {disable: true}

  redis:
    <<: *started-by-container-init
    image: ${REDIS_IMAGE:-redis:7.2}
    entrypoint:
      - /init/container-init
      - --ready=exec:redis-cli -e ping
      - --save-dir=/state
      - --save=exec:redis-cli --rdb -
      - --restore=exec:cat > /data/dump.rdb
      - --
    # Without the last setting, Redis waits 5 seconds before it answers `redis-cli --rdb`.
    command: ["redis-server", "--dir", "/data", "--save", "", "--protected-mode", "no", "--repl-diskless-sync-delay", "0"]
    volumes: ["init:/init:ro", "state:/state"]
    tmpfs: ["/data:uid=65532,gid=65532,mode=0700,size=16m"]
    mem_limit: 96m
    cpus: 0.5
    # Each port gets a free port of the host, on 127.0.0.1.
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
    volumes: ["init:/init:ro", "./container-init/web.py:/app/web.py:ro"]
    mem_limit: 96m
    cpus: 0.5
    ports: ["127.0.0.1::8000", "127.0.0.1::9671"]

  bank:
    <<: *started-by-container-init
    image: ${JDK_IMAGE:-eclipse-temurin:17-jdk}
    # A JVM prints its threads after SIGQUIT, and ends with code 143 after SIGTERM.
    entrypoint:
      - /init/container-init
      - --startup=tcp://127.0.0.1:8000
      - --live=http://127.0.0.1:8000/health
      - --dump-signal=QUIT
      - --exit-map=143=0
      - --
    command: ["java", "-Xmx64m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "/app/Bank.java"]
    volumes: ["init:/init:ro", "./container-init/Bank.java:/app/Bank.java:ro"]
    mem_limit: 256m
    cpus: 1.0
    ports: ["127.0.0.1::8000", "127.0.0.1::9671"]

  prometheus:
    <<: *hardened
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v3.14.0}
    entrypoint: ["prometheus"]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/tsdb
      - --storage.tsdb.retention.time=1h
    volumes: ["./container-init/prometheus.yml:/etc/prometheus/prometheus.yml:ro"]
    # The data is only in memory. Its first file alone takes 128 MB.
    tmpfs: ["/tsdb:uid=65532,gid=65532,mode=0700,size=256m"]
    mem_limit: 512m
    cpus: 0.5
    ports: ["127.0.0.1::9090"]
    healthcheck:
      test: ["CMD", "promtool", "query", "instant", "http://127.0.0.1:9090", "vector(1)"]
      interval: 3s
      timeout: 5s
      retries: 10

volumes:
  init:
  state:
