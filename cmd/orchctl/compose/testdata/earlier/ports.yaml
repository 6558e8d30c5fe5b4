name: ports
services:
  git: {image: git, ports: ["3000:3000", "2222:22"], environment: [HTTPS=true]}
  queue: {image: rabbitmq, ports: ["5673:5672", "15672:15672"], hostname: queue}
  logs: {image: logs, ports: ["5044", "5044:5044/udp"]}
  debugged: {image: app, ports: ["5005:5005", "7000:7000"], command: sleep infinity}
  routed: {image: app, ports: ["4000:4000"], deploy: {replicas: 2}, x-orch: {hosts: [example.com]}}
  worker: {image: app, restart: on-failure, secrets: [key]}
secrets: {key: {file: app.ini}}
