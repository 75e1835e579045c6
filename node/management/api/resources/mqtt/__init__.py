"""`/api/mqtt`: sessions, subscriptions and retained messages, and publishing to a topic."""
