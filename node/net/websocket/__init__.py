"""WebSocket between a socket and a session of MQTT."""
