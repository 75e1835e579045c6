"""Vhosts, exchanges, bindings, declared queues and users: the state machine of the metadata."""
