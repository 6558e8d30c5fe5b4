services:
  web:
    image: ${IMAGE}
    command: sh start
    working_dir: /app
    ports: ["80:8000"]
    environment: {WORKERS: "${WORKERS}"}
    volumes:
      - ./start:/app/start:ro
      - ./fpm.conf:/app/fpm.conf:ro
      - ./nginx.conf:/app/nginx.conf:ro
      - ./index.php:/app/index.php:ro
