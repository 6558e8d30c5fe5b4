# web serves the name of its project. store serves its volume, also on a port that is not declared.
services:
  web:
    image: ${IMAGE}
    command: [sh, -c, "mkdir -p /www; echo ${COPY} >/www/index.html; exec httpd -f -p 3000 -h /www"]
    init: true
    expose: [3000]
    mem_limit: 64m
    memswap_limit: 64m
    cpus: 0.5
    pids_limit: 100
    x-orch:
      hosts: ["${COPY}.example"]
      health: {path: /}
      rollout: {steady: 1s}
  store:
    image: ${IMAGE}
    command: [sh, -c, "httpd -p 4001 -h /data; exec httpd -f -p 4000 -h /data"]
    init: true
    expose: [4000]
    volumes: ["data:/data"]
    x-orch:
      protocol: tcp
      rollout: {steady: 1s}
volumes:
  data:
x-orch:
  backup: {every: 24h}
