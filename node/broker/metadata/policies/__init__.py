"""Policies: settings for all queues and exchanges whose names match a pattern."""
