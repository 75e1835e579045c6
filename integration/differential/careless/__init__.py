"""Careless applications beside a careful one, on Warren and on RabbitMQ."""
