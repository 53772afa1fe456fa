# One of three instances works, and another takes over when it fails.
# leader-election/README.md is a tour of this recipe.

x-hardened: &hardened
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  user: "65532:65532"
  pids_limit: 64
  restart: unless-stopped

x-python: &python
  <<: *hardened
  image: ${PYTHON_IMAGE:-python:3.12-slim}
  mem_limit: 96m
  cpus: 0.5

x-app: &app
  <<: *python
  command: ["python3", "/app/app.py"]
  # How the application keeps its lease. With `renew` it sends renewals. With `connection` it leads
  # for as long as its connection to leader-elector is open.
  environment: ["HOLD=${HOLD:-renew}"]
  volumes: ["./leader-election:/app:ro"]
  healthcheck:
    # This runs often, so it imports as little as possible.
    test: ["CMD", "python3", "-ISc", "import socket; socket.create_connection(('127.0.0.1', 8000), 5)"]
    interval: 5s
    timeout: 5s
    retries: 10

x-pod: &pod
  extends: {file: sidecars/pod.yml, service: pod}
  # Each port is published on a free host port, on 127.0.0.1.
  ports: ["127.0.0.1::8000", "127.0.0.1::9611"]

x-leader-elector: &leader-elector
  extends: {file: sidecars/leader-elector.yml, service: leader-elector}
  environment:
    LEADER_ELECTOR_ELECTION: work
    # A short lease, for a quick demonstration. The default of 15s outlasts a stall.
    LEADER_ELECTOR_TTL: 3s
    LEADER_ELECTOR_PEERS: app-0=pod-0:4041,app-1=pod-1:4041,app-2=pod-2:4041
    LEADER_ELECTOR_PEER_SECRET_FILE: /etc/leader-elector/peer-secret
    # The containers are healthy only when a majority of the leader-electors is connected.
    LEADER_ELECTOR_READY_NEEDS_QUORUM: "true"

services:
  pod-0: *pod

  leader-elector-0:
    <<: *leader-elector
    network_mode: service:pod-0
    command: ["--id", "app-0"]
    volumes: ["./leader-election:/etc/leader-elector:ro", "state-0:/var/lib/leader-elector"]

  app-0:
    <<: *app
    network_mode: service:pod-0
    depends_on: [leader-elector-0, store]

  pod-1: *pod

  leader-elector-1:
    <<: *leader-elector
    network_mode: service:pod-1
    command: ["--id", "app-1"]
    volumes: ["./leader-election:/etc/leader-elector:ro", "state-1:/var/lib/leader-elector"]

  app-1:
    <<: *app
    network_mode: service:pod-1
    depends_on: [leader-elector-1, store]

  pod-2: *pod

  leader-elector-2:
    <<: *leader-elector
    network_mode: service:pod-2
    command: ["--id", "app-2"]
    volumes: ["./leader-election:/etc/leader-elector:ro", "state-2:/var/lib/leader-elector"]

  app-2:
    <<: *app
    network_mode: service:pod-2
    depends_on: [leader-elector-2, store]

  store:
    <<: *python
    command: ["python3", "/app/store.py"]
    volumes: ["./leader-election:/app:ro"]
    ports: ["127.0.0.1::8000"]
    healthcheck:
      # This runs often, so it imports as little as possible.
      test: ["CMD", "python3", "-ISc", "import socket; socket.create_connection(('127.0.0.1', 8000), 5)"]
      interval: 5s
      timeout: 5s
      retries: 10

volumes:
  state-0: {}
  state-1: {}
  state-2: {}
