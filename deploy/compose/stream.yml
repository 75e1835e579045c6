# Adds RabbitMQ's stream protocol to the three founders of docker-compose.yml:
#   docker compose -f deploy/compose/docker-compose.yml -f deploy/compose/stream.yml up -d
# It is on 127.0.0.1:5552, 5553 and 5554 (guest/guest); WARREN_PORT_STREAM_1 and so on change that.
# A stream client connects again to the address that a node names, so each names its published port. If the clients
# run in containers of this network instead, remove the settings WARREN_STREAM_ADVERTISED_*.

x-stream: &stream
  WARREN_STREAM: 0.0.0.0:5552
  WARREN_STREAM_ADVERTISED_HOST: 127.0.0.1

services:
  n1:
    environment: { <<: *stream, WARREN_STREAM_ADVERTISED_PORT: "${WARREN_PORT_STREAM_1:-5552}" }
    ports: ["127.0.0.1:${WARREN_PORT_STREAM_1:-5552}:5552"]
  n2:
    environment: { <<: *stream, WARREN_STREAM_ADVERTISED_PORT: "${WARREN_PORT_STREAM_2:-5553}" }
    ports: ["127.0.0.1:${WARREN_PORT_STREAM_2:-5553}:5552"]
  n3:
    environment: { <<: *stream, WARREN_STREAM_ADVERTISED_PORT: "${WARREN_PORT_STREAM_3:-5554}" }
    ports: ["127.0.0.1:${WARREN_PORT_STREAM_3:-5554}:5552"]
