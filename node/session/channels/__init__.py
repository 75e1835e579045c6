"""Clients that work with queues by name: their channels, consumers, settlements and transactions."""
