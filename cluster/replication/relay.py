"""The relay: each leader tells the nodes without a vote how its shard is, and streams their effects to them.

Frames leave in the turn in which their entries are applied, so a gateway learns of a commit as early as a follower. A
lost frame shows in the next one, or in the next status. The gateway then requests the stream from its cursor again.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Protocol

from cluster.raft.membership import is_voter
from cluster.replication.envelope import RelayFrame, RelayRequest, RelayStatus
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.outbox import EntryEffects
from cluster.types import Entry, SnapshotMeta

ReadEntry = Callable[[int, int], Entry]
"""A live entry, by group and index: see `GroupDirectory.entry_nowait`."""


class EffectCodec(Protocol):
    """To the cluster, effects are opaque. The owner of the state machines converts them."""

    def pack(self, group: int, items: list[EntryEffects], read: ReadEntry | None) -> bytes:
        """Encode effects for a gateway. With `read`, add what they refer to in the log, as far as that is cheap."""

    def unpack(self, group: int, payload: bytes, after: int, now_ms: int) -> list[Any]:
        """The effects of the entries above `after` in what `pack` made. Raises PeerProtocolError."""


@dataclass(slots=True)
class _Subscription:
    """Args: sent: frames up to this index have left."""

    epoch: int
    sent: int


class Relay:
    """The relaying of all groups that one node leads."""

    def __init__(
        self,
        groups: Mapping[int, Group],
        peers: Iterable[int],
        messenger: Messenger,
        frames: EffectCodec,
        read: ReadEntry,
    ) -> None:
        self._groups = groups
        self._peers = peers
        self._messenger = messenger
        self._frame_codec = frames
        self._read = read
        self._subscriptions: dict[int, tuple[int, dict[int, _Subscription]]] = {}  # group -> term, by node
        messenger.on(RelayRequest, self._receive_request)

    def subscribers(self, group: Group) -> dict[int, _Subscription]:
        term, subscribers = self._subscriptions.get(group.id, (0, {}))
        if term != group.raft.term:
            subscribers = {}
            self._subscriptions[group.id] = (group.raft.term, subscribers)
        return subscribers

    def publish(self, group: Group) -> None:
        """A group that this node leads has applied entries."""
        subscribers, fresh = self.subscribers(group), group.outboxes.fresh
        for node in fresh:
            if node in subscribers:
                self._send_frame(group, node, subscribers[node], with_data=True)
        fresh.clear()
        if group.is_relay_status_due:
            group.is_relay_status_due = False
            for node in self._peers:
                self._send_status(group, node)

    def report_to(self, node: int) -> None:
        """Send a peer the status of each group that this node relays. Call this with each health report."""
        for group in self._groups.values():
            raft = group.raft
            if (
                raft.is_leader
                and node not in raft.configuration.voters
                and group.supports_gateways
                and group.leads
            ):
                self._send_status(group, node)

    def drop_peer(self, node: int) -> None:
        """Frames to a peer may be lost. The next status makes it request its streams again."""
        for _, subscribers in self._subscriptions.values():
            subscribers.pop(node, None)

    def _receive_request(self, node: int, request: RelayRequest) -> None:
        group = self._groups.get(request.group)
        if group is None or not (group.supports_gateways and group.leads):
            return
        subscribers = self.subscribers(group)
        if not request.epoch:
            subscribers.pop(node, None)
        elif node not in subscribers or subscribers[node].epoch <= request.epoch:
            subscribers[node] = _Subscription(request.epoch, request.cursor)
            # The first frames may still be on a slow link, so their data is not sent twice.
            self._send_frame(group, node, subscribers[node], with_data=False)

    def _send_status(self, group: Group, node: int) -> None:
        if is_voter(group.configuration, node):
            return
        subscribers = self.subscribers(group)
        # This keeps the cursor of an idle gateway within reach of a replica that restarts.
        if node in subscribers:
            self._send_frame(group, node, subscribers[node], with_data=True)
        subscription = subscribers.get(node) or _Subscription(0, 0)
        meta = SnapshotMeta(group.applied, group.term, group.last_ts, group.configuration, group.version)
        self._messenger.send(
            node, RelayStatus(group.id, meta, group.revision, subscription.epoch, subscription.sent)
        )

    def _send_frame(self, group: Group, node: int, subscription: _Subscription, *, with_data: bool) -> None:
        after, outbox = subscription.sent, group.outboxes.get(node)
        if after >= group.applied:
            return
        epoch, next_seq = group.origins.get(node)
        seq, payload, is_over = 0, b"", False
        if epoch == subscription.epoch and outbox is not None and outbox.floor <= after:
            seq = next_seq - 1
            if items := outbox.after(after):
                payload = self._frame_codec.pack(group.id, items, self._read if with_data else None)
        elif epoch >= subscription.epoch:
            is_over = True
            del self.subscribers(group)[node]
        subscription.sent = group.applied
        self._messenger.send(
            node, RelayFrame(group.id, subscription.epoch, after, group.applied, seq, is_over, payload)
        )
