services:
  web:
    image: ${IMAGE}
    command: gunicorn --bind 0.0.0.0:8000 --workers ${WORKERS} --preload ${SERVER_FLAGS} app:app
    working_dir: /app
    ports: ["80:8000"]
    volumes:
      - ./app.py:/app/app.py:ro
