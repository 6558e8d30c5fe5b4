# Miniflux, a feed reader, behind nginx.
x-image: &image
  build:
    context: .
    args: {BASE: "${BASE}"}
x-miniflux: &miniflux
  DATABASE_URL: postgres://postgres:${DB_PASSWORD}@db/postgres?sslmode=disable
  LISTEN_ADDR: 0.0.0.0:8080
  BASE_URL: ${ORCH_PUBLIC_URL:-http://staging.example.com}
  CREATE_ADMIN: "1"
  ADMIN_USERNAME: admin
  ADMIN_PASSWORD: ${ADMIN_PASSWORD}
  DISABLE_SCHEDULER_SERVICE: "1"
services:
  db:
    <<: *image
    command: [/etc/reader/start-db]
    environment: {PGPASSWORD: "${DB_PASSWORD}"}
    expose: [5432]
    stop_signal: SIGINT
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
  migrate:
    <<: *image
    command: [miniflux, -migrate]
    environment: *miniflux
    depends_on: {db: {condition: service_healthy}}
  app:
    <<: *image
    command: [miniflux]
    environment: *miniflux
    expose: [8080]
    depends_on: {db: {condition: service_healthy}, migrate: {condition: service_completed_successfully}}
  web:
    <<: *image
    command: [/usr/sbin/nginx, -c, /etc/reader/nginx.conf]
    expose: [8080]
    depends_on: [app]
    x-orch: {hosts: [staging.example.com]}
volumes:
  data:
