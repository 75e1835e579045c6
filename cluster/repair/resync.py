"""The resync lock: one node at a time may discard its store, because it has diverged or has lasting damage.

A node that resyncs gets all data back from the others. If two nodes did so at once, the data that only these two had
would be lost, and in many groups two nodes are a majority. So a node first needs the vote of all others. A node that
votes for it keeps its own store until that node has restarted. If two nodes have voted for each other, the one with
the lower id goes first.

A node that cannot go on with its store has no choice, and takes no lock.
"""

from collections.abc import Mapping

from cluster.membership.peer import Peer
from cluster.replication.envelope import ResyncVote
from cluster.replication.messenger import Messenger


class ResyncLock:
    def __init__(self, node: int, peers: Mapping[int, Peer], messenger: Messenger) -> None:
        self._node = node
        self._peers = peers
        self._messenger = messenger
        self._consenting_peers: dict[int, int] = {}  # peer that agreed -> boot epoch of its process then
        # Peer that this node has allowed to resync -> boot epoch of its process then.
        self._peers_allowed_to_resync: dict[int, int] = {}
        self.reason = ""
        """Why this node wants to resync; empty: it does not."""

    @property
    def is_complete(self) -> bool:
        """Whether this node wants to resync, and may do so."""
        if not self.reason or not all(self._has_agreed(node) for node in self._peers):
            return False
        return not any(
            node < self._node and self._peers_allowed_to_resync.get(node) == peer.boot
            for node, peer in self._peers.items()
        )

    def is_promised(self) -> bool:
        """Whether a peer may discard its store at any moment, because it has this node's vote."""
        return any(self._peers_allowed_to_resync.get(node) == peer.boot for node, peer in self._peers.items())

    def _has_agreed(self, node: int) -> bool:
        peer = self._peers[node]
        return peer.up and self._consenting_peers.get(node) == peer.boot

    def request(self) -> None:
        """Request the votes that are missing. Call this again and again, because an envelope can get lost."""
        if self.reason:
            for node, peer in self._peers.items():
                if peer.up and not self._has_agreed(node):
                    self._messenger.send(node, ResyncVote(is_consent=False))

    def receive(self, node: int, message: ResyncVote, *, is_intact: bool) -> None:
        """A peer requests a vote, or grants one.

        This node agrees only if it `is_intact`: without all that it acknowledged, it could not give data back.
        """
        if message.is_consent:
            self._consenting_peers[node] = self._peers[node].boot
        elif is_intact:
            self._peers_allowed_to_resync[node] = self._peers[node].boot
            self._messenger.send(node, ResyncVote(is_consent=True))
