"""The HTTP API under `/api`, compatible with RabbitMQ's management API; docs/internals/http-api.md says how to
extend it.
"""
