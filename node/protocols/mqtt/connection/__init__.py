"""The state of one MQTT connection: bytes become events, and replies become bytes."""
