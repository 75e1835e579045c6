"""Exports the spans of followed messages to an OpenTelemetry collector. Only a node with an endpoint imports this."""
