"""What MQTT needs of its node, beyond what all sessions do."""

from typing import Protocol

from node.session.interfaces import NodeInterface


class MqttInterface(NodeInterface, Protocol):
    @property
    def shard_count(self) -> int: ...

    def cluster_ms(self) -> int:
        """The time on which the nodes agree. Messages expire by it."""

    def applied_index(self, group: int) -> int:
        """The index of the last entry of a shard whose effects this node has."""

    def reachable_peers(self) -> dict[int, int]:
        """The boot epoch of each node whose transient group this node reaches now, directly or through a third."""
