"""Moves queues between shards: the protocol, and the policy that chooses them."""
