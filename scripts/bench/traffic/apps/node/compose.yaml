services:
  web:
    image: ${IMAGE}
    command: node app.js
    working_dir: /app
    ports: ["80:8000"]
    environment: {WORKERS: "${WORKERS}"}
    volumes:
      - ./app.js:/app/app.js:ro
    init: true
