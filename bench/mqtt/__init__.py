"""The part on MQTT: deliveries beside Mosquitto and RabbitMQ, and a fleet of devices on one node."""
