"""The HTTP API under `/api`. Paths and answers are those of RabbitMQ's management API; README.md says how to add."""
