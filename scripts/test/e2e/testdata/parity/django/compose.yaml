services:
  nginx:
    image: ${IMAGE}
    command: nginx -g "daemon off;"
    restart: always
    ports:
      - ${WEB_PORT}:80
      - ${TLS_PORT}:443
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./tls:/etc/nginx/tls:ro
      - static:/srv/static:ro
      - media:/srv/media:ro
    depends_on: [web]

  web:
    build: &site
      context: site
      args: {BASE: "${IMAGE}"}
    restart: always
    expose: [8000]
    environment:
      DJANGO_SUPERUSER_PASSWORD: ${PASSWORD}
    volumes:
      - database:/srv/database
      - static:/srv/static
      - media:/srv/media
    depends_on: [redis]

  worker:
    build: *site
    command: celery --app notes.tasks worker --concurrency 1 --loglevel info
    restart: always
    volumes:
      - database:/srv/database
      - media:/srv/media
    depends_on:
      redis:
        condition: service_healthy

  redis:
    image: ${IMAGE}
    command: redis-server --protected-mode no
    restart: always
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 5s
      retries: 60

volumes:
  database:
  static:
  media:
