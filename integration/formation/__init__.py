"""Nodes with the files of a RabbitMQ cluster."""
