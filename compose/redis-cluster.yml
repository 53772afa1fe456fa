# An application connects as if to a single Redis; behind the proxy is a six-node Redis Cluster with TLS.
# redis-cluster/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

x-scripts: &scripts "./redis-cluster:/etc/redis-cluster:ro"
x-certificates: &certificates "certificates:/etc/redis-tls:ro"

x-redis: &redis
  <<: *hardened
  image: ${REDIS_IMAGE:-redis:7.2}
  command: ["sh", "/etc/redis-cluster/node.sh"]
  depends_on:
    certificates: {condition: service_completed_successfully}
  mem_limit: 128m
  cpus: 0.5
  healthcheck:
    test: ["CMD", "sh", "/etc/redis-cluster/ready.sh"]
    interval: 3s
    timeout: 5s
    retries: 3
    start_period: 2m

services:
  pod:
    extends: {file: sidecars/pod.yml, service: pod}
    # Each port is published on a free host port, on 127.0.0.1.
    ports: ["127.0.0.1::8000", "127.0.0.1::9621"]

  ambassador-proxy:
    extends: {file: sidecars/ambassador-proxy.yml, service: ambassador-proxy}
    volumes: ["./redis-cluster:/etc/ambassador-proxy:ro", *certificates]
    depends_on:
      certificates: {condition: service_completed_successfully}
      # The servers stop last, so that requests in flight can finish.
      redis-0: {condition: service_started}
      redis-1: {condition: service_started}
      redis-2: {condition: service_started}
      redis-3: {condition: service_started}
      redis-4: {condition: service_started}
      redis-5: {condition: service_started}

  # The application of the recipe sharded-cache, without any change.
  app:
    <<: *hardened
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: ["python3", "/app/app.py"]
    network_mode: service:pod
    depends_on: [ambassador-proxy]
    volumes: ["./sharded-cache:/app:ro"]
    mem_limit: 96m
    cpus: 0.5
    healthcheck:
      # This runs often, so it imports as little as possible.
      test: ["CMD", "python3", "-ISc", "import socket; socket.create_connection(('127.0.0.1', 8000), 5)"]
      interval: 5s
      timeout: 5s
      retries: 10

  # Generates the certificates on the first start. The Python image has openssl, and a new volume at /var/tmp is
  # world-writable.
  certificates:
    <<: *hardened
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: ["sh", "/etc/redis-cluster/certificates.sh", "/var/tmp"]
    volumes: ["certificates:/var/tmp", *scripts]
    network_mode: none
    restart: on-failure:3
    mem_limit: 32m
    cpus: 0.5
    healthcheck: {disable: true}

  # The node with the host name redis-0 creates the cluster.
  redis-0: {<<: *redis, volumes: ["redis-0:/var/tmp", *scripts, *certificates], hostname: redis-0}
  redis-1: {<<: *redis, volumes: ["redis-1:/var/tmp", *scripts, *certificates]}
  redis-2: {<<: *redis, volumes: ["redis-2:/var/tmp", *scripts, *certificates]}
  redis-3: {<<: *redis, volumes: ["redis-3:/var/tmp", *scripts, *certificates]}
  redis-4: {<<: *redis, volumes: ["redis-4:/var/tmp", *scripts, *certificates]}
  redis-5: {<<: *redis, volumes: ["redis-5:/var/tmp", *scripts, *certificates]}

volumes:
  certificates: {}
  redis-0: {}
  redis-1: {}
  redis-2: {}
  redis-3: {}
  redis-4: {}
  redis-5: {}
