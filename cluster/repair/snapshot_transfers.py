"""All snapshot transfers of a node: to which members it sends, from which it receives, and when it gives up.

snapshot.py and cluster/replication/envelope.py have the protocol. This module keeps a list of the transfers for the
host. The host hands in the messages of peers, and gives access to the envelopes of the turn.
"""

from collections.abc import Callable, Mapping

from cluster.cluster_time import Clock
from cluster.ports import DamagedRow, GroupWrite, LogStore
from cluster.raft import catch_up_throttle, damaged_entries
from cluster.raft.rpc import InstallSnapshot
from cluster.repair.snapshot import STALLED_MS_MAX, SnapshotReceiver, SnapshotSender
from cluster.replication.checkpoint import is_state
from cluster.replication.envelope import (
    Envelope,
    Handler,
    PeerProtocolError,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.replication.group import Group
from cluster.replication.turn import GroupOutput
from cluster.types import Entry

SENDERS_MAX = 2
"""Transfers from one node at the same time. Each reads from the disk that also serves clients."""
POSTPONE_MS_MAX = 3_000
"""No new checkpoint begins for this long while a slow member needs the present one. The member asks again sooner."""


class SnapshotTransfers:
    def __init__(
        self,
        node: int,
        groups: Mapping[int, Group],
        store: LogStore,
        clock: Clock,
        *,
        entry: Callable[[int, int], Entry],
        envelope: Callable[[int], Envelope],
        dispatch: Callable[[Group, GroupOutput], None],
    ) -> None:
        """`entry`, `envelope` and `dispatch` are as in `EntryRepair`."""
        self._node = node
        self._groups = groups
        self._store = store
        self._clock = clock
        self._entry = entry
        self._envelope = envelope
        self._dispatch = dispatch
        self._senders: dict[tuple[int, int], SnapshotSender] = {}
        self._receivers: dict[int, SnapshotReceiver] = {}
        # Group -> since when it makes no new checkpoint, because a slow member needs the present one.
        self._postponed: dict[int, int] = {}
        self._begun = 0

    def offer(self, group: Group, peer: int) -> None:
        """A member lags behind the log: offer it the newest checkpoint."""
        key = (group.id, peer)
        if key in self._senders:
            return
        if len(self._senders) >= SENDERS_MAX or group.compactor.is_writing:
            if group.compactor.is_writing:
                # On a slow disk one checkpoint may follow the other, and then no slow member would ever get a state.
                self._postponed[group.id] = self._clock.now_ms
                group.compactor.is_pinned = True
            group.raft.report_snapshot(peer, ok=False)
            return
        self._postponed.pop(group.id, None)
        meta = group.compactor.checkpoint
        self._begun += 1
        now_ms = self._clock.now_ms
        self._senders[key] = SnapshotSender(group.id, peer, group.raft.term, meta, self._begun, now_ms)
        group.compactor.is_pinned = True
        self._envelope(peer).rare.append(SnapshotOffer(group.id, group.raft.term, meta, self._begun))

    @property
    def is_sending(self) -> bool:
        """Whether this node is sending a snapshot. Any turn may then have a further part."""
        return bool(self._senders)

    def send(self) -> None:
        for sender in self._senders.values():
            parts = sender.next_parts()
            if parts:
                self._envelope(sender.peer).rare.extend(parts)
            if sender.lacks_entry:
                damaged_entries.on_snapshot_unavailable(self._groups[sender.group].raft)

    def handlers(self) -> Mapping[type, Handler]:
        return {
            SnapshotOffer: self._receive_offer,
            SnapshotAccept: self._receive_accept,
            SnapshotPart: self._receive_part,
            SnapshotPartReply: self._receive_reply,
        }

    def _receive_offer(self, node: int, offer: SnapshotOffer) -> None:
        group = self._groups[offer.group]
        if offer.term < group.raft.term or group.installing:
            return
        self._receivers[offer.group] = SnapshotReceiver(node, offer.term, offer.meta, offer.transfer)
        accept = SnapshotAccept(offer.group, offer.term, offer.meta.index, group.applied)
        self._envelope(node).rare.append(accept)

    def _receive_accept(self, node: int, accept: SnapshotAccept) -> None:
        sender = self._senders.get((accept.group, node))
        if sender is None or (accept.term, accept.index) != (sender.term, sender.meta.index):
            return
        sender.moved_at_ms = self._clock.now_ms
        sender.begin(self._store, self._entry, accept.applied)

    def _receive_part(self, node: int, part: SnapshotPart) -> None:
        receiver = self._receivers.get(part.group)
        is_accepted = receiver is not None and receiver.matches(node, part) and receiver.add(part)
        group = self._groups[part.group]
        if receiver is not None and is_accepted and self.is_too_large(receiver):
            del self._receivers[part.group]
            group.throttle.back_off()
            is_accepted = False
        reply = SnapshotPartReply(part.group, part.term, part.index, part.number, is_accepted, part.transfer)
        self._envelope(node).rare.append(reply)
        if receiver is None or not is_accepted:
            return
        if receiver.entries and (receiver.complete or not self._store.is_full):
            entries = [entry for entry in receiver.entries if not self._is_stored(part.group, entry)]
            receiver.entries.clear()
            if entries:
                self._dispatch(group, GroupOutput(write=GroupWrite(part.group, live_rows=entries)))
        if receiver.complete:
            del self._receivers[part.group]
            if not is_state(receiver.rows, receiver.meta, group.machine):
                raise PeerProtocolError(f"a snapshot of group {part.group} that cannot be restored")
            # All rows are here. If Raft takes the position, its next Ready has the snapshot, and the group writes these
            # rows.
            group.staged = receiver.rows
            group.raft.step(InstallSnapshot(receiver.sender, self._node, receiver.term, receiver.meta))
            group.touch()

    def _is_stored(self, gid: int, entry: Entry) -> bool:
        """Whether a transfer that was given up has left this entry beside the log. A second copy would cost space."""
        if entry.index <= self._store.view(gid).last_index():
            return False  # a row of the log goes when the snapshot is installed
        try:
            return self._store.entry(gid, entry.index) == entry
        except (KeyError, DamagedRow):
            return False

    def is_too_large(self, receiver: SnapshotReceiver) -> bool:
        """Whether a snapshot brings more than this node can take, because its disk is full."""
        return (
            self._store.is_full
            and sum(len(entry.data) for entry in receiver.entries) > catch_up_throttle.SNAPSHOT_BYTES_MAX
        )

    def _receive_reply(self, node: int, reply: SnapshotPartReply) -> None:
        key = (reply.group, node)
        sender = self._senders.get(key)
        if sender is None or reply.transfer != sender.transfer or reply.number >= sender.sent:
            return
        if not reply.ok:
            self._end(key, ok=False)
            return
        sender.received = max(sender.received, reply.number + 1)
        sender.moved_at_ms = self._clock.now_ms
        if sender.finished and sender.received == sender.sent:
            # The member now needs the entries after this state. A new checkpoint could compact them away.
            self._postponed[reply.group] = sender.moved_at_ms
            self._end(key, ok=True)

    def _end(self, key: tuple[int, int], *, ok: bool) -> None:
        del self._senders[key]
        group = self._groups[key[0]]
        self._update_pin(key[0])
        group.raft.report_snapshot(key[1], ok=ok)
        group.touch()

    def _update_pin(self, gid: int) -> None:
        self._groups[gid].compactor.is_pinned = gid in self._postponed or any(
            group == gid for group, _ in self._senders
        )

    def drop_peer(self, node: int) -> None:
        """A peer has a new process: give up the transfers to the old one."""
        for key in [key for key in self._senders if key[1] == node]:
            self._end(key, ok=False)

    def drop_stalled(self) -> None:
        """Give up transfers that stand still, or that began in another term."""
        now_ms = self._clock.now_ms
        for key, sender in list(self._senders.items()):
            group = self._groups[key[0]]
            stalled = now_ms - sender.moved_at_ms > STALLED_MS_MAX
            if stalled or group.raft.term != sender.term or not group.raft.is_leader:
                self._end(key, ok=False)
        for gid, postponed_ms in list(self._postponed.items()):
            if now_ms - postponed_ms > POSTPONE_MS_MAX:
                del self._postponed[gid]
                self._update_pin(gid)
                self._groups[gid].touch()
