"""The data structures of queues. Nothing here decodes a command or produces an effect."""
