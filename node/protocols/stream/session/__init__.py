"""Executes the requests of a client of the stream protocol; see docs/internals/stream-protocol.md."""
