"""Prometheus metrics, by Warren's names and by RabbitMQ's."""
