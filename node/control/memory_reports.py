"""Tells the memory guards of all nodes how much room this one has: each keeps what the clients of the others cause."""

from cluster.host import Host
from cluster.replication import version
from cluster.replication.envelope import MemoryReport
from cluster.types import METADATA_GROUP
from node.session.flow_control.memory_guard import Room
from node.session.frontend import Frontend


class MemoryReports:
    """A peer of an older release reports nothing. It is taken to have as much room as this node."""

    def __init__(self, host: Host, frontend: Frontend) -> None:
        self._host = host
        self._frontend = frontend
        self._rooms: dict[int, Room] = {}
        host.messenger.on(MemoryReport, self._receive)

    def report(self, free_bytes: int, reserve_bytes: int) -> None:
        """Call this after each measurement. Nodes that join or leave do not count, as for the alarm."""
        host, own = self._host, Room(free_bytes, reserve_bytes)
        contacts = [node for node in host.failure_detector.contacts if node in host.peers]
        self._rooms = {node: self._rooms[node] for node in contacts if node in self._rooms}
        self._frontend.set_rooms(
            own, [self._rooms.get(node, own) for node in contacts if host.peers[node].is_active]
        )
        if host.groups[METADATA_GROUP].version >= version.RELEASE_0_4:
            for node in contacts:
                host.messenger.send(node, MemoryReport(*own))

    def _receive(self, node: int, report: MemoryReport) -> None:
        self._rooms[node] = Room(*report)
