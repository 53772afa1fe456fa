services:
  pod:
    extends: {file: patterns/compose/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::9102", "127.0.0.1::9671"]
  metrics:
    extends: {file: patterns/compose/sidecars/metrics-adapter.yml, service: metrics-adapter}
    volumes: ["./metrics:/etc/metrics-adapter:ro"]
    command: [--config, /etc/metrics-adapter/metrics-adapter.yml]
  init:
    extends: {file: patterns/compose/sidecars/container-init.yml, service: container-init}
    volumes: ["init:/opt/container-init"]
  app:
    image: ${JDK_IMAGE:-eclipse-temurin:17-jdk}
    entrypoint: [/init/container-init, --ready, "tcp://127.0.0.1:9010", --]
    command: [java, "@/app/options", /app/Reports.java]
    environment: {CONTAINER_INIT_EXIT_ON_NETWORK_LOSS: "true"}
    restart: unless-stopped
    volumes: [".:/app:ro", "init:/init:ro"]
    network_mode: service:pod
    depends_on: {metrics: {condition: service_healthy}, init: {condition: service_completed_successfully}}
volumes: {init: {}}
