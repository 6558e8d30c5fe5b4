services:
  plain:
    image: ${IMAGE}
    command: [sh, /scripts/serve.sh]
    restart: unless-stopped
    labels: {test.owner: "${OWNER}-plain"}
    healthcheck: {test: [CMD, wget, -qO-, "127.0.0.1:8000/conf.d/default.conf"], interval: 1s, timeout: 10s}
    expose: ["8000"]
    volumes: [./scripts:/scripts:ro]

  mounted:
    image: ${IMAGE}
    command: [sh, /scripts/serve.sh]
    restart: always
    labels: {test.owner: "${OWNER}-mounted"}
    tmpfs: [/scratch]
    volumes:
      - ./scripts:/scripts:ro
      - ./settings:/settings
      - kept:/named
      - /anonymous

volumes:
  kept:
