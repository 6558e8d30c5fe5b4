# Each step appends to a shared file when it starts, so the file shows their order and how often they ran.
services:
  lifecycle:
    build:
      context: .
      args: {BASE: "${IMAGE}", EDITION: community}
    command: sh -c 'echo application >>/steps/log; exec sleep 3600'
    stop_signal: SIGKILL
    volumes: ["steps:/steps", "./src:/app"]
    depends_on:
      migrate: {condition: service_completed_successfully}
  migrate:
    image: ${IMAGE}
    command: sh -c 'sleep 1; echo migration >>/steps/log'
    volumes: ["steps:/steps"]
    depends_on:
      store: {condition: service_healthy}
  store:
    image: ${IMAGE}
    command: sh -c 'sleep 2; echo database >>/steps/log; touch /tmp/ready; exec sleep 3600'
    stop_signal: SIGKILL
    volumes: ["steps:/steps"]
    healthcheck:
      test: test -e /tmp/ready
      interval: 500ms
      retries: 200

volumes:
  steps:
