"""Chooses the shard of a new queue."""

from cluster.host import Host
from node.broker.metadata.machine import MetadataMachine


class QueuePlacement:
    """Balances by the number of queues. Counts its own choices at once, so that a burst of declarations spreads out."""

    def __init__(self, host: Host, metadata: MetadataMachine) -> None:
        self._host = host
        self._topology = metadata.topology
        self.recount()

    def choose_shard(self) -> int:
        """The least loaded shard that this node leads, or else the least loaded of all."""
        counts = self._queue_counts
        candidates = [shard for shard in counts if self._host.handles[shard].leads] or list(counts)
        chosen = min(candidates, key=lambda shard: (counts[shard], shard))
        counts[chosen] += 1
        return chosen

    def recount(self) -> None:
        self._queue_counts = {
            shard: len(self._topology.uids_in(shard)) for shard in self._host.handles if shard
        }
