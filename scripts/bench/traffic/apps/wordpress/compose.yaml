services:
  web:
    image: ${IMAGE}
    command: sh start
    working_dir: /app
    ports: ["80:80"]
    volumes:
      - ./start:/app/start:ro
      - ./install.php:/app/install.php:ro
      - ./config.php:/etc/wordpress/config-default.php:ro
      - ./plugin.php:/var/lib/wordpress/wp-content/mu-plugins/plugin.php:ro
      - ./theme:/var/lib/wordpress/wp-content/themes/plain:ro
      - ./site.conf:/etc/apache2/sites-available/000-default.conf:ro
    x-orch:
      health: {start_timeout: 5m}
