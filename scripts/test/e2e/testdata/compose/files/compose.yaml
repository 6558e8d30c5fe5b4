services:
  files:
    image: ${IMAGE}
    command: sleep 3600
    stop_signal: SIGKILL
    volumes:
      - ./conf.d:/etc/app/conf.d
      - ./scripts:/opt/scripts:ro
      - ./settings.ini:/etc/app/settings.ini
      - ./uploads:/srv/uploads:ro
      - home_state:/srv/app/state
    secrets: [token]
  uploader:
    image: ${IMAGE}
    command: sh -c 'echo uploaded >/uploads/part; mv /uploads/part /uploads/photo; exec sleep 3600'
    stop_signal: SIGKILL
    volumes: ["./uploads:/uploads"]

volumes:
  home_state:

secrets:
  token:
    file: token.txt
