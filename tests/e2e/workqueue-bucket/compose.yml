# A queue on Redis with two kinds of workers. No container can write to a directory that another one reads.

x-environment: &environment
  AWS_ACCESS_KEY_ID: any
  AWS_SECRET_ACCESS_KEY: any
  AWS_ENDPOINT_URL: http://store:8333
  AWS_EC2_METADATA_DISABLED: "true"
  WORKQUEUE_WORKER_TOKEN_FILE: /etc/job/tokens

x-queue: &queue
  image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
  command: ["serve", "--config=/etc/job/pipeline.yml", "--store=redis://redis", "--listen=0.0.0.0:8650"]
  environment: *environment
  networks: {default: {aliases: [queue]}}
  volumes: [".:/etc/job:ro"]
  depends_on: [redis]

x-worker: &worker
  entrypoint: ["/tools/workqueue-worker", "work", "--url=http://queue:8650", "--state=/tmp/worker", "--jobs=2"]
  environment: *environment
  volumes: ["tools:/tools:ro", ".:/etc/job:ro"]
  depends_on: {install: {condition: service_completed_successfully}}

services:
  store:
    image: ${SEAWEEDFS_IMAGE:-chrislusf/seaweedfs:4.48}
    entrypoint: ["weed", "server", "-ip=127.0.0.1", "-ip.bind=0.0.0.0", "-dir=/tmp", "-master.telemetry=false"]
    command: ["-volume.max=20", "-filer", "-s3", "-s3.config=/etc/store/identities.json"]
    volumes: ["../../../compose/log-saver:/etc/store:ro"]
    ports: ["127.0.0.1::8888"]

  redis:
    image: ${REDIS_IMAGE:-redis:7.2}
    command: ["redis-server", "--save", "", "--protected-mode", "no"]

  install:
    extends: {file: ../../../compose/sidecars/workqueue-install.yml, service: workqueue-install}
    volumes: ["tools:/tools"]

  owner: *queue
  successor: *queue

  python-worker:
    <<: *worker
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: ["--stage=shout"]

  redis-worker:
    <<: *worker
    image: ${REDIS_IMAGE:-redis:7.2}
    command: ["--stage=echo"]

volumes:
  tools: {}
