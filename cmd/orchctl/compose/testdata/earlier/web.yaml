name: web
services:
  proxy:
    image: nginx
    ports: ["8080:80", "443:443"]
    volumes: [./conf:/etc/nginx/conf.d:ro]
    depends_on: [app]
  app:
    image: shop:${TAG}
    container_name: shop_app
    command: [serve, --password, "${ADMIN_PW}"]
    environment: {DB_URL: "postgres://shop:hunter22@db/shop", ADMIN_PW: "${ADMIN_PW}", MODE: "${TAG}", CACHE: "http://cache:9000"}
    volumes: [./app.ini:/etc/app.ini, uploads:/uploads:ro]
    expose: [8000]
    extra_hosts: ["host.docker.internal:host-gateway"]
    tmpfs: ["/run:size=1m"]
    tty: true
    restart: "no"
    depends_on: {db: {condition: service_healthy}}
  cache: {image: cache, mem_limit: 256m, memswap_limit: 1g}
  db:
    image: postgres
    ports: ["127.0.0.1:5432:5432"]
    environment: {POSTGRES_PASSWORD: hunter22}
    healthcheck: {test: pg_isready, interval: 5s}
    volumes: [db_data:/var/lib/postgresql/data]
volumes: {db_data: {}, uploads: {}}
