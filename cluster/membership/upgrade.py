"""How the groups of a cluster come to a newer version: by themselves, once every node runs a program that knows it.

All nodes must be up at that moment, because a node that is away may return with the last release. So an operator can
still go back to that on every node while an upgrade is in flight. The floor waits for nobody: older nodes are refused.
"""

from collections.abc import Mapping
from operator import attrgetter

from cluster.membership.peer import Peer
from cluster.replication.group import Group
from cluster.types import METADATA_GROUP

_version_of = attrgetter("machine.version")


class Upgrade:
    def __init__(self, newest: int, groups: Mapping[int, Group], peers: Mapping[int, Peer]) -> None:
        """`newest` is the newest version that this program knows."""
        self._newest_version = newest
        self._groups = groups
        self._peers = peers
        self._floor = groups[METADATA_GROUP].floor
        for group in groups.values():  # only these can be older than the cluster after a stop
            group.agreed_version = self.agreed_version

    @property
    def reached(self) -> int:
        """The highest version that a group of this node has come to, and at least the floor."""
        return max(self._floor, *[group.version for group in self._groups.values()])

    def tick(self) -> None:
        """As a leader, bring each group to the newest version that every node knows."""
        if min(map(_version_of, self._groups.values())) >= self._newest_version:
            return
        common = self.agreed_version()
        for group in self._groups.values():
            if group.leads:
                group.raise_version(common)

    def agreed_version(self) -> int:
        """The newest version that every node knows."""
        common = self._newest_version
        for peer in self._peers.values():
            common = min(common, peer.version if peer.up else 0)
        # A new shard need not wait for a node that is down.
        return max(common, self._groups[METADATA_GROUP].version, self._floor)
