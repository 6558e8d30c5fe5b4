# The shop of compose.yaml without backups, and with a worker that calls the addresses in TARGETS.
name: shop
services:
  db:
    image: ${IMAGE}:app
    command: [start-db]
    environment: {PGPASSWORD: not-a-secret}
    expose: [5432]
    stop_signal: SIGINT
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
    x-orch: {rollout: {steady: 1s, healthy_within: 5m}}
  worker:
    image: ${IMAGE}:${RELEASE}
    command: [sh, -c, "python3 /app/worker.py & exec python3 -m http.server -d /app 8000 2>/dev/null"]
    environment: {RELEASE: "${RELEASE}", TARGETS: "${TARGETS}"}
    expose: [8000]
    init: true
    x-orch: {health: {path: /, start_timeout: 2m, timeout: 5s}, rollout: {steady: 1s, healthy_within: 5m}}
  web:
    image: ${IMAGE}:${RELEASE}
    command: [gunicorn, -b, "0.0.0.0:8000", --threads, "4", --keep-alive, "0", wsgi]
    environment: {PGPASSWORD: not-a-secret}
    expose: [8000]
    depends_on: {db: {condition: service_healthy}}
    x-orch:
      hosts: [shop.example.com]
      scale: {min: 2, max: 2}
      health: {path: /health, start_timeout: "${PATIENCE}", timeout: 5s}
      rollout: {steady: "${STEADY}", healthy_within: "${PATIENCE}"}
      before: [django-admin, migrate, --noinput]
volumes:
  data:
