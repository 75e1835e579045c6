# Adds MQTT to the three founders of docker-compose.yml:
#   docker compose -f deploy/compose/docker-compose.yml -f deploy/compose/mqtt.yml up -d
# MQTT on 127.0.0.1:1883, 1884 and 1885, and over WebSocket on 15675, 15676 and 15677 (guest/guest, or no login);
# WARREN_PORT_MQTT_1, WARREN_PORT_WEB_MQTT_1 and so on change that.

x-mqtt: &mqtt
  WARREN_MQTT: 0.0.0.0:1883
  WARREN_WEB_MQTT: 0.0.0.0:15675

services:
  n1:
    environment: *mqtt
    ports: ["127.0.0.1:${WARREN_PORT_MQTT_1:-1883}:1883", "127.0.0.1:${WARREN_PORT_WEB_MQTT_1:-15675}:15675"]
  n2:
    environment: *mqtt
    ports: ["127.0.0.1:${WARREN_PORT_MQTT_2:-1884}:1883", "127.0.0.1:${WARREN_PORT_WEB_MQTT_2:-15676}:15675"]
  n3:
    environment: *mqtt
    ports: ["127.0.0.1:${WARREN_PORT_MQTT_3:-1885}:1883", "127.0.0.1:${WARREN_PORT_WEB_MQTT_3:-15677}:15675"]
