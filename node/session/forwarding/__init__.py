"""Messages that the leader of one group sends to other groups, exactly once."""
