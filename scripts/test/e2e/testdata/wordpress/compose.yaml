services:
  db:
    build:
      context: mariadb
      args: {BASE: "${IMAGE}"}
    command: --character-set-server=utf8mb4
    restart: always
    volumes:
      - db_data:/var/lib/mysql
    environment:
      - MYSQL_DATABASE=wordpress
      - MYSQL_USER=wordpress
      - MYSQL_PASSWORD=${DB_PASS}
    healthcheck:
      test: [CMD, mariadb-admin, ping, -h, 127.0.0.1, -uwordpress, "-p${DB_PASS}"]
      interval: 3s
      retries: 100

  wordpress:
    build:
      context: wordpress
      args: {BASE: "${IMAGE}"}
    restart: always
    ports:
      - ${WEB_PORT}:80
    volumes:
      - ./uploads:/var/lib/wordpress/wp-content/uploads
      - ./uploads.ini:/etc/php/8.2/apache2/conf.d/uploads.ini
    environment:
      - WORDPRESS_DB_HOST=db
      - WORDPRESS_DB_USER=wordpress
      - WORDPRESS_DB_PASSWORD=${DB_PASS}
      - WORDPRESS_DB_NAME=wordpress
    depends_on:
      db:
        condition: service_healthy

volumes:
  db_data:
