"""The control loops that `NodeCore` runs between the replicas and the sessions: pure, and without durable state."""
