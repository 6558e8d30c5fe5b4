services:
  web:
    image: ${IMAGE}
    command: gunicorn --bind 0.0.0.0:8000 --threads ${WORKERS} --preload ${SERVER_FLAGS} app:app
    working_dir: /app
    ports: ["80:8000"]
    depends_on: [db]
    volumes:
      - ./app.py:/app/app.py:ro
  db:
    image: ${IMAGE}
    command: sh /app/start-db
    expose: [5432]
    stop_signal: SIGINT
    volumes:
      - ./start-db:/app/start-db:ro
      - data:/data
    x-orch:
      protocol: tcp
      # A frozen database passes this check, so that orch does not end the outage early.
      health: {type: tcp, start_timeout: 5m}
      rollout: {steady: 1s}
volumes:
  data:
