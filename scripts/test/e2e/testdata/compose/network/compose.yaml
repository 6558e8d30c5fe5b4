# Each port responds with the name of its service and its own number.
x-server: &server
  image: ${IMAGE}
  entrypoint: [sh, -c, 'for port; do nc -ll -p $$port -e echo $$0 $$port & done; wait']
  stop_signal: SIGKILL

services:
  network:
    image: ${IMAGE}
    command: sleep 3600
    stop_signal: SIGKILL
    environment:
      PROJECT: ${COMPOSE_PROJECT_NAME}
    links: ["message_queue:broker"]
  message_queue:
    <<: *server
    command: [queue, "22", "80", "5672", "15672"]
    container_name: ${COMPOSE_PROJECT_NAME}_rabbit
    ports:
      - ${PORT_1}:5672
      - 127.0.0.1:${PORT_2}:15672
  search.internal:
    <<: *server
    command: [search, "443", "9300"]
    networks:
      default:
        aliases: [es, es.example.test]
  self:
    image: ${IMAGE}
    # It binds to the address of its own name.
    command: sh -c 'httpd -f -h /tmp -p $$(ping -c 1 self | head -1 | tr "()" "  " | cut -d " " -f 4):7000'
    stop_signal: SIGKILL
