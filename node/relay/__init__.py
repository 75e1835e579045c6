"""What passes between the leader of a shard and the nodes without a replica: effects, and the messages they name."""
