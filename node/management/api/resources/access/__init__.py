"""Users, permissions, virtual hosts and their limits."""
