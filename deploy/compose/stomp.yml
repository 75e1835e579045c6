# Adds STOMP to the three founders of docker-compose.yml:
#   docker compose -f deploy/compose/docker-compose.yml -f deploy/compose/stomp.yml up -d
# STOMP on 127.0.0.1:61613, 61614 and 61615, and over WebSocket on 61623, 61624 and 61625 (guest/guest, or no login);
# WARREN_PORT_STOMP_1, WARREN_PORT_WEB_STOMP_1 and so on change that.

x-stomp: &stomp
  WARREN_STOMP: 0.0.0.0:61613
  WARREN_WEB_STOMP: 0.0.0.0:15674

services:
  n1:
    environment: *stomp
    ports: ["127.0.0.1:${WARREN_PORT_STOMP_1:-61613}:61613", "127.0.0.1:${WARREN_PORT_WEB_STOMP_1:-61623}:15674"]
  n2:
    environment: *stomp
    ports: ["127.0.0.1:${WARREN_PORT_STOMP_2:-61614}:61613", "127.0.0.1:${WARREN_PORT_WEB_STOMP_2:-61624}:15674"]
  n3:
    environment: *stomp
    ports: ["127.0.0.1:${WARREN_PORT_STOMP_3:-61615}:61613", "127.0.0.1:${WARREN_PORT_WEB_STOMP_3:-61625}:15674"]
