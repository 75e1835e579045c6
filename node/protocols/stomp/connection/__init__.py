"""The states of one STOMP connection, without IO: bytes become events, and answers become bytes."""
