"""What a move takes of the memory of the nodes, and whether they have it.

A copy is elastic (memory_guard.py): it gets only the room that is spare, so it causes no alarm. It goes on only while
all that it has yet to send would fit, because half a copy is of no use. The nodes measure what it has sent.
"""

from collections.abc import Iterable

from cluster.multiraft.host import Host
from cluster.replication.envelope import Health
from node.control.memory_reports import MemoryReports


class CopyMemory:
    """As the leader of a source sees it."""

    def __init__(self, host: Host, reports: MemoryReports) -> None:
        self._host = host
        self._reports = reports

    def replicas(self, shard: int) -> set[int]:
        if (handle := self._host.handles.get(shard)) is None:
            return set()
        return {*handle.configuration.voters, *handle.configuration.learners, *handle.configuration.outgoing}

    def nodes_low_on_memory(self) -> set[int]:
        health = self._host.health
        shortages = {health.detector.node: health.shortage} | health.detector.shortages()
        return {node for node, shortage in shortages.items() if Health.LOW_ON_MEMORY in shortage}

    def node_without_room(self, target: int, own_bytes: int, needs: Iterable[tuple[int, int]]) -> int:
        """One that has no room for a copy to a shard. 0: all have.

        Args:
            own_bytes: what this node needs to send it. It may do so during its alarm, which the move may end.
            needs: the shard and the missing bytes of this copy, and of the others that are being sent.
        """
        by_node, alarmed = dict.fromkeys(sorted(self.replicas(target)), 0), self.nodes_low_on_memory()
        for shard, size_bytes in needs:
            for node in by_node.keys() & self.replicas(shard):
                by_node[node] += size_bytes
        for node, size_bytes in by_node.items():
            if node in alarmed or size_bytes > self._reports.room_of(node).spare_bytes:
                return node
        own = self._host.membership.node
        return own if own_bytes >= self._reports.room_of(own).free_bytes else 0
