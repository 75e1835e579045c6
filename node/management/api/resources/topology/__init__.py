"""Exchanges, queues and bindings."""
