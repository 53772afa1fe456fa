# Sidecars in the networks of their applications, as in the recipes of earlier versions.
x-app: &app
  image: ${PYTHON_IMAGE:-python:3.12-slim}
  command: [sleep, infinity]
  init: true
  ports: ["127.0.0.1::9621"]

x-proxy: &proxy
  image: ambassador-proxy:0.1.0
  read_only: true
  volumes: ["../../../../compose/sharded-cache/nutcracker.yml:/etc/ambassador-proxy/nutcracker.yml:ro"]
  healthcheck: {interval: 3s, retries: 2, start_period: 1m}

services:
  app: *app
  proxy:
    <<: *proxy
    network_mode: service:app

  other-app: *app
  exiting-proxy:
    <<: *proxy
    network_mode: service:other-app
    command: [--exit-on-network-loss]
    restart: on-failure
