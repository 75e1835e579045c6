"""The state machines of AMQP 1.0, without IO: a connection, its sessions, and their links."""
