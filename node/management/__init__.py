"""What operators see and change: the HTTP server and API, metrics, statistics and definitions."""
