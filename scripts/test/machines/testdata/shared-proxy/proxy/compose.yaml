services:
  nginx:
    image: programs
    command: [nginx, -e, stderr, -c, /nginx.conf]
    restart: always
    ports: ["80:80"]
    tmpfs: [/run, /var/lib/nginx]
    volumes: ["./nginx.conf:/nginx.conf:ro"]
    networks: [proxy]
networks:
  proxy: {external: true}
