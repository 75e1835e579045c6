"""The control loops that `NodeCore` runs between the replicas and the sessions. They are pure, and keep no durable
state.
"""
