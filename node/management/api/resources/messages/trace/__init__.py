"""`/api/trace`: where a message waits, or when and why it has left."""
