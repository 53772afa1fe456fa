# Two containers that can start replicas of themselves.

x-worker: &worker
  image: ${WORKQUEUE_WORKER_IMAGE:-workqueue-worker:0.1.0}
  command: ["work", "--url=http://127.0.0.1:1", "--token-file=/etc/job/tokens"]
  # Only root may use the socket of Docker.
  user: "0"

services:
  good:
    <<: *worker
    container_name: ${COMPOSE_PROJECT_NAME}-good
    environment: {WORKQUEUE_WORKER_REPLICATE: "docker:${COMPOSE_PROJECT_NAME}-good"}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "../../compose/workqueue:/etc/job:ro"]

  # A replica gets an empty volume in the place of a writable directory, and does not find its token.
  broken:
    <<: *worker
    container_name: ${COMPOSE_PROJECT_NAME}-broken
    environment: {WORKQUEUE_WORKER_REPLICATE: "docker:${COMPOSE_PROJECT_NAME}-broken"}
    volumes: ["/var/run/docker.sock:/var/run/docker.sock", "../../compose/workqueue:/etc/job"]
