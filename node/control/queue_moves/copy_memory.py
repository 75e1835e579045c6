"""What a move takes of the memory of the nodes, and whether they have it.

A copy is elastic (memory_guard.py): it gets only the room that is spare, so it causes no alarm. It goes on only while
all that it has yet to send would fit, because half a copy is of no use. The nodes measure what it has sent.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from cluster.multiraft.host import Host
from cluster.replication.envelope import Health
from node.broker.queues.moves.weights import weight_of
from node.broker.queues.sizes import count_queue
from node.broker.queues.state.queue import Queue
from node.control.memory_reports import MemoryReports
from node.sizes import Sizes

PLACED_BYTES: Final = 256
"""For so many bytes of messages, the table of places takes one, beside what it takes for each run."""
INDEX_COPIES: Final = 2
"""Beside the queue's own: the table of places, and the checkpoint after the import."""


class Footprint(NamedTuple):
    """Of a queue: its memory, the part of that which lists its messages, and the bytes of those."""

    state_bytes: int = 0
    index_bytes: int = 0
    message_bytes: int = 0

    @classmethod
    def of(cls, queue: Queue) -> "Footprint":
        count_queue(queue, sizes := Sizes())
        return cls(sizes.by_holder.total(), sum(map(len, queue.blocks())), weight_of(queue))

    def missing_bytes(self, *, state_bytes: int, message_bytes: int) -> int:
        """The memory that a replica of the target still needs when it has got so much."""
        places_bytes = max(self.message_bytes - message_bytes, 0) // PLACED_BYTES
        return max(self.state_bytes - state_bytes, 0) + INDEX_COPIES * self.index_bytes + places_bytes


class CopyMemory:
    """As the leader of a source sees it."""

    def __init__(self, host: Host, reports: MemoryReports) -> None:
        self._host = host
        self._reports = reports

    def replicas(self, shard: int) -> set[int]:
        if (handle := self._host.handles.get(shard)) is None:
            return set()
        return {*handle.configuration.voters, *handle.configuration.learners, *handle.configuration.outgoing}

    def alarmed(self) -> set[int]:
        health = self._host.health
        shortages = {health.detector.node: health.shortage} | health.detector.shortages()
        return {node for node, shortage in shortages.items() if Health.LOW_ON_MEMORY in shortage}

    def short_node(self, target: int, own_bytes: int, needs: Iterable[tuple[int, int]]) -> int:
        """One that has no room for a copy to a shard. 0: all have.

        Args:
            own_bytes: what this node needs to send it. It may do so during its alarm, which the move may end.
            needs: the shard and the missing bytes of this copy, and of the others that are being sent.
        """
        by_node, alarmed = dict.fromkeys(sorted(self.replicas(target)), 0), self.alarmed()
        for shard, size_bytes in needs:
            for node in by_node.keys() & self.replicas(shard):
                by_node[node] += size_bytes
        for node, size_bytes in by_node.items():
            if node in alarmed or size_bytes > self._reports.room_of(node).spare_bytes:
                return node
        own = self._host.membership.node
        return own if own_bytes >= self._reports.room_of(own).free_bytes else 0
