# Both projects of TestTotalLoss use this file. The test adds the other files that it names.
x-orch: {backup: {every: 24h}}
services:
  web:
    build: .
    expose: [8000]
    environment:
      DATABASE_URL: ${DATABASE_URL}
      API_KEY: ${API_KEY}
    secrets: [token]
    volumes: ["store:/store", "./uploads:/uploads", "./config:/config:ro"]
    x-orch:
      hosts: ["${HOST}"]
      rollout: {steady: 1s}
      jobs: {report: {schedule: "@yearly", command: [/journal, report]}}
volumes:
  store:
secrets:
  token: {file: ./token}
