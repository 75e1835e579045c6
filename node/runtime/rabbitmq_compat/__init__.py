"""Lets a node start from what was written for RabbitMQ's image: its variables, its files and its volume."""
