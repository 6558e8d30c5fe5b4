services:
  web:
    build: .
    init: true
    command: [busybox, httpd, -f, -p, "3000", -h, /www]
    restart: always
    volumes: ["notes:/www/notes"]
    networks: [proxy]
    x-orch: {hosts: ["${SITE}.example.com"], container_port: 3000}
volumes:
  notes:
networks:
  proxy: {external: true}
