"""How requests find, declare and delete exchanges, queues and bindings, while the metadata changes."""
