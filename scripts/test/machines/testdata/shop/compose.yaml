# One file for production and staging, with the same passwords.
x-service: &service
  image: ${IMAGE}
  environment: &environment
    COPY: ${COPY}
    PGPASSWORD: same-everywhere
    NODES: ${NODES}
    DEFAULT_BRIDGE: ${DEFAULT_BRIDGE}
x-settings: &settings
  port_base: ${PORT_BASE}
  rollout: {steady: 1s, healthy_within: 10m}
services:
  db:
    <<: *service
    command: [shop, db]
    expose: [5432]
    volumes: ["data:/data"]
    x-orch: {<<: *settings, protocol: tcp, aliases: ["db-of-${COPY}"]}
  cache:
    <<: *service
    command: [shop, cache]
    expose: [6379]
    x-orch: {<<: *settings, protocol: tcp, aliases: ["cache-of-${COPY}"]}
  worker:
    <<: *service
    command: [shop, serve]
    expose: [8000]
    depends_on: [db, cache]
    x-orch:
      <<: *settings
      jobs: {probe: {schedule: "@yearly", command: [shop, probe]}}
  web:
    <<: *service
    command: [shop, serve]
    expose: [8000]
    depends_on: [db, cache]
    x-orch:
      <<: *settings
      hosts: ["${COPY}.example.com"]
      scale: {min: 3, max: 3}
      health: {path: /health}
volumes:
  data:
