name: shop
services:
  web:
    image: shop:7
    env_file: .env
    environment: {QUEUE: "redis://queue:6379", API: "http://api:8080"}
    ports: ["3004:3000"]
  api:
    image: api:2
    command: [sh, -c, "serve --db ${DB_USER}:${DB_PASSWORD} --tls no production"]
    environment: {TLS: "no"}
    x-orch: {env: {CACHE: "no"}, before: [migrate, production]}
  queue:
    image: redis:7
    command: redis-server --protected-mode no
  db:
    image: postgres:16
    environment: {POSTGRES_PASSWORD: "${DB_PASSWORD}"}
    healthcheck: {test: "pg_isready -U ${DB_USER}"}
    volumes: ["db:/var/lib/postgresql/data"]
  optional-cache:
    image: memcached:1
    healthcheck: {test: [CMD, check], interval: 2s}
  optional-user:
    image: worker:1
    depends_on:
      db: {condition: service_healthy}
      optional-cache: {condition: service_healthy, required: false}
volumes:
  db:
