"""The states of one connection of the stream protocol, without IO: bytes become events, and answers become bytes."""
