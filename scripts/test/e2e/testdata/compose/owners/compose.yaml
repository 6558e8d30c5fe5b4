services:
  owners:
    image: ${IMAGE}
    command: sleep 3600
    stop_signal: SIGKILL
    volumes:
      - ./empty:/m/empty
      - ./shared:/m/shared
      - ./spool:/m/spool
      - ./data:/m/data
      - ./conf:/m/conf:ro
      - ./site:/m/site
      - ./public.ini:/m/public.ini:ro
      - ./run.sh:/m/run.sh:ro
      - ./id_own:/m/id_own:ro
      - ./id_app:/m/id_app:ro
      - ./tls.key:/m/tls.key:ro
      - ./large.bin:/m/large.bin:ro
      - ./writable.ini:/m/writable.ini
    secrets: [{source: token, target: /m/token}]
    configs: [{source: settings, target: /m/settings}]
  worker:
    image: ${IMAGE}
    user: app
    command: sh -ec 'stat -c "%a %u:%g %n" /id_app /tls.key >/shared/part; cat /id_app /tls.key >>/shared/part;
      chmod 644 /shared/part; mv /shared/part /shared/report; exec sleep 3600'
    stop_signal: SIGKILL
    volumes: ["./shared:/shared", "./id_app:/id_app:ro", "./tls.key:/tls.key:ro"]

secrets:
  token: {file: token.txt}

configs:
  settings: {file: settings.txt}
