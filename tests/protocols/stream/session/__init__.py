"""Each request of the stream protocol, on simulated nodes."""
