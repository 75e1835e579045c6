"""From a publish to a command for each group that has queues for the message."""
