"""The broker process: protocols, sessions, queues and their management."""

__version__ = "1.4.0.dev0"

RABBITMQ_VERSION = "3.13.7"
"""The release that Warren presents itself as, to clients and in the HTTP API."""
