services:
  web:
    image: ${IMAGE}
    command: puma --environment production --port 8000 --threads ${WORKERS}:${WORKERS} ${SERVER_FLAGS}
    working_dir: /app
    ports: ["80:8000"]
    volumes:
      - ./config.ru:/app/config.ru:ro
