"""A node's HTTP server: connection limits, access control, probes and the management page."""
