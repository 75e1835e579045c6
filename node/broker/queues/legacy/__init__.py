"""What the queues keep only because a release has written it. Each module names the last such release."""
