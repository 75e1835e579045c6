"""The FIFO queue: its consumers compete for its messages, which leave when they are acknowledged."""
