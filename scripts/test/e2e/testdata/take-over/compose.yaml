services:
  web:
    build: {context: web, args: [IMAGE]}
    command: httpd -f -p 3000 -h /uploads
    init: true
    restart: always
    depends_on: [main_db]
    environment: [GREETING]
    ports: ["127.0.0.1:${PORT}:3000"]
    volumes: [./uploads:/uploads]
  main_db:
    image: ${DB_IMAGE}
    command: sh /db.sh
    restart: unless-stopped
    volumes:
      - db_data:/data
      - empty:/empty
      - /anonymous
      - ./uploads/thumbnails:/thumbnails
      - ./db.sh:/db.sh:ro
volumes:
  db_data:
  empty:
