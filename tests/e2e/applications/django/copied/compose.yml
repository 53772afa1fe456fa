# Five patterns with configuration files, a token and a fixed subnet. The tests of routine operations break this project.
x-service: &service
  restart: unless-stopped
  stop_grace_period: 30s
  logging: {driver: json-file, options: {max-size: 10m}}
services:
  web:
    <<: *service
    image: nginx:1.27
    ports: ["127.0.0.1:8000:8000"]
    healthcheck: {test: [CMD, curl, -fsS, -o, /dev/null, "http://127.0.0.1:8000/health"], interval: 5s, start_period: 5m}
    volumes: ["./web:/etc/nginx/conf.d:ro"]
    depends_on: [app]
  app:
    <<: *service
    image: my-app
    entrypoint: [/init/container-init, --logs-dir=/logs, --]
    command: /entrypoint.sh gunicorn --bind :8000 --statsd-host metrics:8125 --access-logfile - shop
    environment:
      REDIS_URL: &redis redis://proxy:6379
      CONTAINER_INIT_STARTUP: &health http://127.0.0.1:8000/health
      CONTAINER_INIT_READY: *health
      CONTAINER_INIT_CHECK_EVERY: 5s
    extra_hosts: ["metrics:${SUBNET:-10.199.0}.2"]
    healthcheck: {test: [CMD, /init/container-init, healthcheck, ready], interval: 5s, start_period: 5m}
    volumes: ["init:/init:ro", "logs:/logs"]
    depends_on:
      init: {condition: service_completed_successfully}
      proxy: {condition: service_started}
      metrics: {condition: service_started}
      logs: {condition: service_started}
  cron:
    <<: *service
    image: my-app
    deploy: {replicas: 3}
    entrypoint: [/tools/leader-elector, exec, --election=cron, --ttl=30s, "--http=elector:4040", --http-token-file=/api/token, --]
    command: sh -c 'printenv > /etc/environment && exec cron -f'  # Jobs get only these variables.
    environment: {REDIS_URL: *redis}
    healthcheck: {test: [CMD, /tools/leader-elector, probe, --ready, --, "true"], interval: 5s, start_period: 2m}
    stop_signal: SIGTERM
    volumes: ["tools:/tools:ro", "./api:/api:ro"]
    depends_on:
      tools: {condition: service_completed_successfully}
      elector: {condition: service_started}
      proxy: {condition: service_started}
  redis:
    <<: *service
    image: redis:7.2

  proxy:
    <<: *service
    image: ambassador-proxy:0.1.0
    volumes: ["./proxy:/etc/ambassador-proxy:ro"]
    depends_on: [redis]
  metrics:
    <<: *service
    image: metrics-adapter:0.1.0
    command: --statsd-listen=:8125
    ports: ["127.0.0.1:9102:9102"]
    networks: {default: {ipv4_address: "${SUBNET:-10.199.0}.2"}}
  logs:
    <<: *service
    image: log-sidecar:0.1.0
    volumes: ["logs:/logs:ro", "./log-sidecar:/etc/log-sidecar:ro", "saved:/var/lib/log-sidecar"]
  elector:
    <<: *service
    image: leader-elector:0.1.0
    command: >-
      --election=cron --http=0.0.0.0:4040 --http-token-file=/api/token
      --id=a --peers=a=127.0.0.1:4041 --peer-secret-file=/api/token
    volumes: ["leases:/var/lib/leader-elector", "./api:/api:ro"]

  # These services copy the two entrypoints into volumes, and exit.
  init: {image: "container-init:0.1.0", command: install /opt/container-init, volumes: ["init:/opt/container-init"]}
  tools: {image: "leader-elector:0.1.0", command: install /tools, volumes: ["tools:/tools"]}
volumes: {init: {}, tools: {}, logs: {}, saved: {}, leases: {}}
networks:
  default:
    ipam: {config: [{subnet: "${SUBNET:-10.199.0}.0/24", ip_range: "${SUBNET:-10.199.0}.128/25", gateway: "${SUBNET:-10.199.0}.1"}]}
