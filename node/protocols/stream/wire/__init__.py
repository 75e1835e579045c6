"""The bytes of the stream protocol. `codec` is the hot path: one call handles many messages."""
