services:
  web:
    image: ${IMAGE}
    command: node app.js ${SERVER_FLAGS}
    working_dir: /app
    ports: ["80:8000"]
    volumes:
      - ./app.js:/app/app.js:ro
    init: true
