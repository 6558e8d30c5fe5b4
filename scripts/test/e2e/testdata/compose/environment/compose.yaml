x-defaults: &defaults
  image: ${IMAGE}
  restart: unless-stopped
  stop_grace_period: 1s

services:
  environment:
    <<: *defaults
    entrypoint: []
    command: sh -c 'echo "$$0 $$1" >/tmp/arguments; exec sleep 3600' --password ${DB_PASS}
    user: app
    group_add: ["4321"]
    working_dir: /srv/app
    hostname: box
    init: true
    shm_size: 96m
    ulimits:
      nofile: {soft: 2000, hard: 3000}
      msgqueue: {soft: 200000, hard: 300000}
    extra_hosts: ["billing.example:192.0.2.7"]
    tmpfs: ["/run/cache:size=200m,mode=1777"]
    env_file: app.env
    environment:
      APP_PASS: ${DB_PASS}
      APP_DEFAULT: ${NOT_SET:-fallback}
      APP_DOLLAR: $$HOME costs $$5
      APP_EMPTY: ""
      APP_NUMBER: 007
      APP_OVERRIDDEN: base
      APP_UNSET:
