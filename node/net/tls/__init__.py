"""TLS for the sockets of clients: certificates, handshakes, and the layer between a socket and its protocol."""
