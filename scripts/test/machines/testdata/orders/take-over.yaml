# The shop as it runs under Docker Compose, with nothing for orch.
services:
  db:
    image: ${IMAGE}
    command: [sh, /start-db]
    restart: always
    environment: {PGPASSWORD: not-a-secret}
    expose: [5432]
    stop_signal: SIGINT
    volumes: ["data:/data", "./start-db:/start-db:ro"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
  web:
    build:
      context: .
      args: {BASE: "${IMAGE}", RELEASE: receipts}
    command: [sh, -c, "django-admin migrate --noinput && exec gunicorn -b 0.0.0.0:8000 --threads 4 wsgi"]
    restart: always
    environment: {PGPASSWORD: not-a-secret}
    ports: ["80:8000", "8000:8000"]
    volumes: ["receipts:/data"]
    depends_on: {db: {condition: service_healthy}}
volumes:
  data:
  receipts:
