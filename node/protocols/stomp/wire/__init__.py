"""The bytes of STOMP. `sends`, `messages` and `acks` are the hot path: one call handles many frames."""
