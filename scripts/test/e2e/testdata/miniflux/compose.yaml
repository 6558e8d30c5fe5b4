# Miniflux has no volume, and migrates its database as it starts.
name: feeds
services:
  miniflux:
    image: ${IMAGE}:${TAG}
    command: [miniflux]
    environment:
      DATABASE_URL: postgres://postgres@db/postgres?sslmode=disable
      LISTEN_ADDR: 0.0.0.0:8080
      RUN_MIGRATIONS: "1"
      CREATE_ADMIN: "1"
      ADMIN_USERNAME: admin
      ADMIN_PASSWORD: not-a-secret
      DISABLE_SCHEDULER_SERVICE: "1"
    ports: ["8080:8080"]
    depends_on: {db: {condition: service_healthy}}
  db:
    image: ${IMAGE}:2.2.6
    command:
      - sh
      - -ec
      - |
        if [ ! -d /data/pg ]; then
          initdb -D /data/pg -A trust
          echo 'host all all all trust' >>/data/pg/pg_hba.conf
        fi
        exec postgres -D /data/pg -h '*' -k /tmp
    expose: [5432]
    stop_signal: SIGINT
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
volumes:
  data:
# On a busy machine, a slow pause would otherwise leave the volume out.
x-orch: {backup: {checkpoint: required}}
