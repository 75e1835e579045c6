"""From a result to JSON, CSV or an event stream, without blocking the event loop."""
