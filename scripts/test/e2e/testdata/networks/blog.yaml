# A second project, with a db of its own. It joins two networks of the shop.
x-server: &server
  image: ${IMAGE}
  entrypoint: [nc, -ll, -p, "7000", -e, echo]
  extra_hosts: ["host:host-gateway"]
  stop_signal: SIGKILL

services:
  posts: {<<: *server, command: [blog/posts], networks: [default, shared]}
  db: {<<: *server, command: [blog/db]}
  reader: {<<: *server, command: [blog/reader], networks: [shop]}

networks:
  shared: {external: true, name: "${SHARED}"}
  shop: {external: true, name: "${SHOP}_front"}
