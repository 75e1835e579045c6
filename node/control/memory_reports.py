"""Tells the memory guards of all nodes how much room this one has: each keeps what the clients of the others cause."""

from collections.abc import Callable

from cluster.multiraft.host import Host
from cluster.replication.envelope import MemoryReport
from node.session.flow_control.memory_guard import UNMEASURED_ROOM, Room
from node.session.frontend import Frontend


class MemoryReports:
    """A peer that has not reported yet is taken to have as much room as this node."""

    def __init__(self, host: Host, frontend: Frontend) -> None:
        self._windows = host.windows
        self._snapshot_receivers = host.receivers
        self._detector = host.health.detector
        self._messenger = host.messenger
        self._frontend = frontend
        self._headroom_by_node: dict[int, Room] = {}
        self.cache_limits: list[Callable[[int], None]] = []  # they resize what follows the room
        host.messenger.on(MemoryReport, self._receive)

    def report(
        self, free_bytes: int, reserve_bytes: int, input_bytes: int = UNMEASURED_ROOM.free_bytes
    ) -> None:
        """Hand a new measurement to all that follow it. Nodes that join or leave do not count, as for the alarm."""
        own = Room(free_bytes, reserve_bytes)
        contacts = [node for node in self._detector.contacts if node in self._detector.peers]
        self._headroom_by_node = {
            node: self._headroom_by_node[node] for node in contacts if node in self._headroom_by_node
        }
        active = [node for node in contacts if self._detector.peers[node].is_active]
        of_peers = [self._headroom_by_node.get(node, own) for node in active]
        self._frontend.set_headroom(own, of_peers, input_bytes)
        self._snapshot_receivers.spare_bytes = own.spare_bytes
        for limit in self.cache_limits:
            limit(own.budget_bytes)
        least_bytes = min([room.budget_bytes for room in (own, *self._headroom_by_node.values())])
        self._windows.resize(least_bytes // (len(contacts) + 1))
        for node in contacts:
            self._messenger.send(node, MemoryReport(*own))

    def room_of(self, node: int) -> Room:
        if node == self._detector.node:
            return self._frontend.context.memory.own_room
        return self._headroom_by_node.get(node, UNMEASURED_ROOM)

    def _receive(self, node: int, report: MemoryReport) -> None:
        self._headroom_by_node[node] = Room(*report)
