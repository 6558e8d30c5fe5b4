# Each service responds with its name on port 7000.
x-server: &server
  image: ${IMAGE}
  entrypoint: [nc, -ll, -p, "7000", -e, echo]
  extra_hosts: ["host:host-gateway"]
  stop_signal: SIGKILL

services:
  proxy: {<<: *server, command: [shop/proxy], networks: [front]}
  web: {<<: *server, command: [shop/web], networks: [front, back]}
  db: {<<: *server, command: [shop/db], networks: [back]}
  worker: {<<: *server, command: [shop/worker], networks: [back]}
  api: {<<: *server, command: [shop/api], networks: {front: {}, shared: {aliases: [orders]}}}
  tool: {<<: *server, command: [shop/tool]}

networks:
  default:
    driver_opts: {com.docker.network.driver.mtu: "1300"}
  front:
  back: {internal: true}
  shared: {external: true, name: "${SHARED}"}
