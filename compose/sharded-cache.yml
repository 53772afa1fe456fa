# An application connects as if to one memcached and one Redis; each is sharded over three servers.
# sharded-cache/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

x-memcached: &memcached
  <<: *hardened
  image: ${MEMCACHED_IMAGE:-memcached:1.6}
  command: ["memcached", "-m", "16", "-c", "256", "-t", "1"]
  mem_limit: 64m
  cpus: 0.5
  healthcheck:
    # The image has no memcached client, but bash can open a connection.
    test:
      - CMD
      - bash
      - -c
      - >-
        exec 3<>/dev/tcp/127.0.0.1/11211 && printf 'version\r\n' >&3 &&
        read -r -t 2 line <&3 && [[ $$line == VERSION* ]]
    interval: 5s
    timeout: 5s
    retries: 10

x-redis: &redis
  <<: *hardened
  image: ${REDIS_IMAGE:-redis:7.2}
  # Protected mode is off because it refuses clients on other hosts.
  command:
    - redis-server
    - --save
    - ""
    - --appendonly
    - "yes"
    - --dir
    - /var/tmp
    - --maxmemory
    - 32mb
    - --protected-mode
    - "no"
  mem_limit: 64m
  cpus: 0.5
  healthcheck:
    test: ["CMD", "redis-cli", "ping"]
    interval: 5s
    timeout: 5s
    retries: 10

services:
  pod:
    extends: {file: sidecars/pod.yml, service: pod}
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::8000", "127.0.0.1::9621", "127.0.0.1::22222"]

  ambassador-proxy:
    extends: {file: sidecars/ambassador-proxy.yml, service: ambassador-proxy}
    volumes: ["./sharded-cache:/etc/ambassador-proxy:ro"]
    # The servers stop last, so that requests in flight can finish.
    depends_on: [memcached-0, memcached-1, memcached-2, redis-0, redis-1, redis-2]

  app:
    <<: *hardened
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: ["python3", "/app/app.py"]
    network_mode: service:pod
    depends_on:
      ambassador-proxy: {condition: service_healthy}
    volumes: ["./sharded-cache:/app:ro"]
    mem_limit: 96m
    cpus: 0.5
    healthcheck:
      # This runs often, so it imports as little as possible.
      test: ["CMD", "python3", "-ISc", "import socket; socket.create_connection(('127.0.0.1', 8000), 5)"]
      interval: 5s
      timeout: 5s
      retries: 10

  memcached-0: *memcached
  memcached-1: *memcached
  memcached-2: *memcached

  # A new volume at /var/tmp is world-writable.
  redis-0: {<<: *redis, volumes: ["redis-0:/var/tmp"]}
  redis-1: {<<: *redis, volumes: ["redis-1:/var/tmp"]}
  redis-2: {<<: *redis, volumes: ["redis-2:/var/tmp"]}

volumes:
  redis-0: {}
  redis-1: {}
  redis-2: {}
