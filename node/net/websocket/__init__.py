"""WebSocket between a socket and the session of a client."""
