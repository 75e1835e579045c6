"""From the bytes of a request to a validated model, within limits on size and event loop time."""
