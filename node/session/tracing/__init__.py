"""What became of single messages: recent losses, and the timelines of followed ones (docs/internals/tracing.md)."""
