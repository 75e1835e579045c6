"""Bounds for the memory that clients take: for what they have handed in, have begun to send, and do not read."""
