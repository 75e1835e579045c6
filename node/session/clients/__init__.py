"""A client connection, whatever its protocol: its life, its timers, and the order of its requests."""
