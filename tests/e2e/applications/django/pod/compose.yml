# A pod without fragments, with a singleton cron outside it. Users have copied this file, so it must keep working
# unchanged. The configuration files and the token are those of ../copied.
x-sidecar: &sidecar
  network_mode: service:pod
  depends_on: {pod: &pod {condition: service_started, restart: true}}
  restart: unless-stopped
  stop_grace_period: 30s
services:
  pod:
    image: container-init:0.1.0
    command: --idle
    ports:
      - "127.0.0.1:8000:8000"
      - "127.0.0.1:9102:9102"
    restart: unless-stopped
  app:
    image: my-app
    network_mode: service:pod
    entrypoint: [/init/container-init, --exit-on-network-loss, --]
    command: /entrypoint.sh gunicorn --bind :8000 --statsd-host localhost:8125 --access-logfile /logs/access.log shop
    environment:
      REDIS_URL: redis://localhost:6379
      CONTAINER_INIT_STARTUP: &health http://127.0.0.1:8000/health
      CONTAINER_INIT_READY: *health
    healthcheck: {test: [CMD, /init/container-init, healthcheck, ready], interval: 5s, start_period: 5m}
    volumes: ["init:/init:ro", "logs:/logs"]
    depends_on:
      init: {condition: service_completed_successfully}
      proxy: {condition: service_started}
      metrics: {condition: service_started}
      logs: {condition: service_started}
    restart: unless-stopped
    stop_grace_period: 30s
  cron:
    image: my-app
    deploy: {replicas: 3}
    entrypoint: [/tools/leader-elector, exec, --election=cron, --ttl=30s, "--http=pod:4040", --http-token-file=/api/token, --]
    command: [cron, -f]
    volumes: ["tools:/tools:ro", "./api:/api:ro"]
    depends_on: {tools: {condition: service_completed_successfully}, elector: {condition: service_started}}
    restart: unless-stopped
    stop_signal: SIGTERM
  redis:
    image: redis:7.2
    restart: unless-stopped

  proxy:
    <<: *sidecar
    image: ambassador-proxy:0.1.0
    command: --exit-on-network-loss
    volumes: ["./proxy:/etc/ambassador-proxy:ro"]
    depends_on: {pod: *pod, redis: {condition: service_started}}
  metrics:
    <<: *sidecar
    image: metrics-adapter:0.1.0
    command: --exit-on-network-loss --statsd-listen=:8125 --pod-metrics
  logs:
    <<: *sidecar
    image: log-sidecar:0.1.0
    command: --exit-on-network-loss
    volumes: ["logs:/logs:ro", "./log-sidecar:/etc/log-sidecar:ro", "saved:/var/lib/log-sidecar"]
  elector:
    <<: *sidecar
    image: leader-elector:0.1.0
    command: >-
      --exit-on-network-loss --election=cron --http=0.0.0.0:4040 --http-token-file=/api/token
      --id=a --peers=a=127.0.0.1:4041 --peer-secret-file=/api/token
    volumes: ["leases:/var/lib/leader-elector", "./api:/api:ro"]

  # These services copy the two entrypoints into volumes, and exit.
  init: {image: "container-init:0.1.0", command: install /opt/container-init, volumes: ["init:/opt/container-init"]}
  tools: {image: "leader-elector:0.1.0", command: install /tools, volumes: ["tools:/tools"]}
volumes: {init: {}, tools: {}, logs: {}, saved: {}, leases: {}}
