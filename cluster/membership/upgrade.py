"""How the groups of a cluster come to a newer version: by themselves, once every node runs a program that knows it.

All nodes must be up at that moment, because a node that is away may return with the last release. So an operator can
still go back to that on every node while an upgrade is in flight. The floor waits for nobody: older nodes are refused.

Any node can hold the upgrade open. Nothing about that is stored, since the last release could not read it. `finish`
brings the metadata to the newest version in spite of all holds. A hold counts only while there is a way back, so the
other groups then follow, whichever nodes are down or restart.
"""

from collections.abc import Mapping
from operator import attrgetter

from cluster.membership.peer import Peer
from cluster.replication.group import Group
from cluster.types import METADATA_GROUP

_version_of = attrgetter("machine.version")


class Upgrade:
    def __init__(
        self,
        newest: int,
        groups: Mapping[int, Group],
        peers: Mapping[int, Peer],
        *,
        holds: bool,
        is_new_cluster: bool,
    ) -> None:
        """Args:
        newest: the newest version that this program knows.
        holds: this node holds the upgrade open.
        is_new_cluster: this process has founded its cluster, which so has no release to go back to.
        """
        self._newest_version = newest
        self._groups = groups
        self._peers = peers
        self._holds, self._is_new_cluster = holds, is_new_cluster
        self._metadata = groups[METADATA_GROUP]
        for group in groups.values():  # only these can be older than the cluster after a stop
            group.agreed_version = self.agreed_version

    @property
    def reached(self) -> int:
        """The highest version that a group of this node has come to, and at least the floor."""
        return max(self._metadata.floor, *[group.version for group in self._groups.values()])

    @property
    def is_finished(self) -> bool:
        """Whether the last release is refused."""
        return self._metadata.version >= self._newest_version or self.reached >= self._newest_version

    def holders(self) -> list[int]:
        """The nodes that hold the upgrade open, as far as this one has heard."""
        if self._is_new_cluster or self.is_finished:
            return []
        own = [self._metadata.node] if self._holds else []
        return own + [node for node, peer in self._peers.items() if peer.holds_upgrade]

    def older_peers(self) -> list[int]:
        return [node for node, peer in self._peers.items() if peer.up and peer.version < self._newest_version]

    def absent_peers(self) -> list[int]:
        return [node for node, peer in self._peers.items() if not peer.up]

    def note_peer(self, peer: Peer) -> None:
        """A link is up. A cluster that was founded together with the last release is upgraded like any other."""
        if peer.version < self._newest_version:
            self._is_new_cluster = False

    def tick(self) -> None:
        """As a leader, bring each group to the version that the nodes agree on."""
        oldest = min(map(_version_of, self._groups.values()))
        if oldest >= self._newest_version or oldest >= (agreed := self.agreed_version()):
            return
        for group in self._groups.values():
            if group.leads:
                group.raise_version(agreed)

    def finish(self) -> None:
        """As the leader of the metadata, pass over all holds, if every node knows the newest version.

        Nothing remembers the request, so one that has failed does not take effect when a node returns.
        """
        if self._metadata.leads:
            self._metadata.raise_version(self._common_version())

    def agreed_version(self) -> int:
        """The newest version that every node knows, unless one holds the upgrade open."""
        common = 0 if self.holders() else self._common_version()
        # A new shard need not wait for a node that is down.
        return max(common, self._metadata.version, self._metadata.floor)

    def _common_version(self) -> int:
        return min([self._newest_version, *[peer.version if peer.up else 0 for peer in self._peers.values()]])
