services:
  redmine:
    image: ${IMAGE}
    command: puma --port 3000 /srv/config.ru
    user: www-data
    working_dir: /usr/share/redmine
    restart: always
    ports:
      - ${WEB_PORT}:3000
    environment:
      RAILS_ENV: production
      RAILS_LOG_TO_STDOUT: "1"
      REDMINE_INSTANCE: default
    volumes:
      - ./config.ru:/srv/config.ru:ro
      - redmine_db:/var/lib/dbconfig-common/sqlite3/redmine
      - redmine_files:/var/lib/redmine/default/files

volumes:
  redmine_db:
  redmine_files:
