"""Recovery from the loss of a majority: the survivors fence the lost nodes, and go on from the logs that they have.

Each group loses another amount, so their states no longer fit together (ADR 61). A recovery repairs that:
- The roster skips ids, because the lost nodes may have given some out.
- The metadata skips uids, and queues whose declaration is lost are adopted instead of deleted as orphans.
- Shards and transient groups forget which numbered messages they have seen: a shard that went back reuses the numbers.
- A shard that went back is told so, because its clients remember what it has lost (cluster/replication/rollback.py).
- Gateways end their epochs, because they may have seen higher indexes and terms.

A recovery also restarts a group that waits for a committed entry which no replica can read. That needs no lost node.

Until a second voter has caught up, a restarted group confirms from one copy.
"""
