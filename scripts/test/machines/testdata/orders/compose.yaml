# A Django shop. A release changes web and admin, so that orchctl can be killed between two changes.
name: shop
x-django: &django
  image: ${IMAGE}:${RELEASE}
  environment: {PGPASSWORD: not-a-secret}
  expose: [8000]
  depends_on: {db: {condition: service_healthy}}
services:
  db:
    image: ${IMAGE}:app
    command: [start-db]
    environment: {PGPASSWORD: not-a-secret}
    expose: [5432]
    stop_signal: SIGINT
    volumes: ["data:/data"]
    healthcheck: {test: [CMD, pg_isready, -h, 127.0.0.1], interval: 2s, start_period: 2m}
    x-orch: {rollout: {steady: 1s}}
  admin:
    <<: *django
    command: [python3, -m, http.server, -d, /usr/share/common-licenses, "8000"]
    init: true
    x-orch: {health: {path: /, start_timeout: 2m}, rollout: {steady: 1s}}
  web:
    <<: *django
    command: [gunicorn, -b, "0.0.0.0:8000", --threads, "4", wsgi]
    x-orch:
      hosts: [shop.example.com]
      scale: {min: 2, max: 2}
      health: {path: /health, start_timeout: "${PATIENCE}", timeout: 5s}
      rollout: {steady: 1s, healthy_within: "${PATIENCE}"}
      before: [django-admin, migrate, --noinput]
volumes:
  data:
# With auto, one long pause on a busy host would leave the next release without a checkpoint.
x-orch: {backup: {every: 1h, keep: 30d, checkpoint: required}}
