"""The snapshots that a node sends: to which members, how fast, what they pin, and when it gives up.

A transfer pins the checkpoint that it reads. If that holds up the next checkpoints for too long, it stages the rows
in the store. It also pins the log after the checkpoint, and that pin follows the member until it has caught up.

The pin of the log goes if the member lacks too much of it, or if the disk is low. The member then needs another
snapshot, which brings only the live entries after the first one. Such a follow-up stands in for the log, and like the
log it has no rate limit. Publishers who outrun even that are slowed (node/control/copy_pacing.py).
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from cluster.cluster_time import Clock
from cluster.interfaces import DamagedRow, GroupWrite, LogStore
from cluster.raft import damaged_entries
from cluster.repair.snapshot import SnapshotSender, part_bytes, rate_limit
from cluster.replication.checkpoint import SnapshotRows
from cluster.replication.envelope import SnapshotAccept, SnapshotOffer, SnapshotPartReply
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.turn import GroupOutput
from cluster.types import Entry

SENDERS_MAX = 2
"""Transfers from one node at the same time. Each reads from the disk that also serves clients."""
SMALL_TRANSFER_ENTRIES_MAX = 64
"""Transfers of so few entries have as many slots again. Behind the copy of a backlog, they would wait for hours."""
STALLED_MS_MAX = 10_000
"""A sender gives up a transfer that has not moved for this long."""
NO_PROGRESS_GRACE_MS = 3_000
"""A pin without a transfer lasts for this long after the member has last asked for a snapshot or gained on the log."""
SKIPPED_CHECKPOINTS_MAX = 32
"""A restart replays what a pinned checkpoint has skipped: at most 256 MiB, or 640,000 entries."""
PINNED_LOG_BYTES_MAX = 256 << 20
"""Of the entries that the member still lacks."""

TransferKey = tuple[int, int]
"""(group, member)"""


@dataclass(slots=True)
class _Pin:
    moved_at_ms: int
    index: int  # the member has the log up to here, or gets a snapshot of that


class SnapshotSenders:
    def __init__(
        self,
        groups: Mapping[int, Group],
        store: LogStore,
        clock: Clock,
        *,
        bytes_per_s_max: int,
        entry: Callable[[int, int], Entry],
        messenger: Messenger,
        write: Callable[[Group, GroupOutput], None],
    ) -> None:
        """`entry` and `write` are as in `EntryRepair`. `bytes_per_s_max` is for all transfers together."""
        self._groups = groups
        self._store = store
        self._clock = clock
        self.limit = rate_limit(bytes_per_s_max)
        self.sent_bytes = 0  # of all snapshots, since this process began
        self._read_entry = entry
        self._messenger = messenger
        self._write = write
        # While there is one, any turn may have a further part.
        self.transfers: dict[TransferKey, SnapshotSender] = {}
        self._pins: dict[TransferKey, _Pin] = {}
        # The index of the last snapshot that the member has taken whole.
        self._completed_indexes: dict[TransferKey, int] = {}
        self._transfer_count = 0
        messenger.on(SnapshotAccept, self._receive_accept)
        messenger.on(SnapshotPartReply, self._receive_reply)

    def offer(self, group: Group, peer: int) -> None:
        """A member lags behind the log: offer it the newest checkpoint."""
        key = (group.id, peer)
        if key in self.transfers:
            return
        if group.installing:
            group.raft.report_snapshot(peer, ok=False)
            return
        if group.compactor.is_damaged:  # a pin would hold up its repair
            damaged_entries.on_snapshot_unavailable(group.raft)
            group.raft.report_snapshot(peer, ok=False)
            return
        is_short = self._is_small_transfer(group, peer)
        is_busy = self._count_blocking_transfers(peer, is_short=is_short) >= SENDERS_MAX
        if is_busy or group.compactor.is_writing:
            if not is_busy:
                # On a slow disk one checkpoint may follow the other, and then no slow member would ever get a state.
                self._pin(key)
            group.raft.report_snapshot(peer, ok=False)
            return
        meta, term = group.compactor.checkpoint, group.raft.term
        self._transfer_count += 1
        self.transfers[key] = SnapshotSender(
            group.id, peer, term, meta, self._transfer_count, self._clock.now_ms, is_short
        )
        self._pin(key)
        self._messenger.send(peer, SnapshotOffer(group.id, term, meta, self._transfer_count))

    def _is_small_transfer(self, group: Group, peer: int) -> bool:
        progress, machine = group.raft.progress.get(peer), group.machine
        if (
            progress is not None
            and group.compactor.checkpoint.index - progress.match_index <= SMALL_TRANSFER_ENTRIES_MAX
        ):
            return True
        return not machine.is_counting and len(machine.live()) <= SMALL_TRANSFER_ENTRIES_MAX

    def _count_blocking_transfers(self, peer: int, *, is_short: bool) -> int:
        """The transfers that hold up a new one to a peer. One to a stuck member holds up no other member."""
        since_ms = self._clock.now_ms - NO_PROGRESS_GRACE_MS
        alike = [each for each in self.transfers.values() if each.is_short == is_short]
        return sum([each.peer == peer or each.moved_at_ms >= since_ms for each in alike])

    def send(self) -> None:
        is_exceeded = not self.limit.has_refilled(0, self._clock.now_ms)
        for key, sender in list(self.transfers.items()):
            if not self._has_lost_checkpoint(sender):
                try:
                    self._send_parts(sender, is_exceeded=is_exceeded)
                except DamagedRow:
                    self._on_damaged_checkpoint(key)

    def _send_parts(self, sender: SnapshotSender, *, is_exceeded: bool) -> None:
        now_ms = self._clock.now_ms
        if sender.is_reading_ahead:
            self._read_ahead(sender)
        if is_exceeded and not sender.is_follow_up:
            if sender.has_begun and sender.received == sender.sent:
                sender.moved_at_ms = now_ms  # it waits for this node alone
            return
        for part in sender.next_parts():
            self.sent_bytes += (size_bytes := part_bytes(part))
            if not sender.is_follow_up:
                self.limit.take(size_bytes, now_ms)
            self._messenger.send(sender.peer, part)
        if sender.awaits_repair:
            damaged_entries.on_snapshot_unavailable(self._groups[sender.group].raft)

    def _read_ahead(self, sender: SnapshotSender) -> None:
        """A block waits until the disk has made a write since the last one. A full disk leaves them all in memory."""
        group = self._groups[sender.group]
        if sender.rows_ahead is None:
            sender.rows_ahead = SnapshotRows(staged=group.compactor.begin_staging())
        if self._store.mark <= sender.staged_at_mark:
            return
        sender.moved_at_ms = self._clock.now_ms  # it waits for this node alone
        sender.read_ahead(self._store, sender.rows_ahead)
        if sender.is_reading_ahead and not self._store.is_full and (blocks := sender.rows_ahead.stage()):
            sender.staged_at_mark = self._store.mark
            self._write(group, GroupOutput(write=GroupWrite(group.id, live_rows=blocks)))
        else:
            group.touch()  # for another turn
        if not sender.is_reading_ahead:
            group.compactor.unpin_checkpoint((sender.group, sender.peer))

    def _on_damaged_checkpoint(self, key: TransferKey) -> None:
        """The member gets another offer after the repair."""
        self._groups[key[0]].compactor.note_damage()
        self._end_transfer(key, ok=False)

    def _has_lost_checkpoint(self, sender: SnapshotSender) -> bool:
        """Whether a snapshot from a later leader has replaced the live entries, or rows that are yet to be read."""
        group = self._groups[sender.group]
        return group.installing or (sender.needs_checkpoint and group.compactor.checkpoint is not sender.meta)

    def _receive_accept(self, node: int, accept: SnapshotAccept) -> None:
        sender = self.transfers.get((accept.group, node))
        if sender is None or (accept.term, accept.index) != (sender.term, sender.meta.index):
            return
        sender.moved_at_ms = self._clock.now_ms
        sender.is_follow_up = self._completed_indexes.get((accept.group, node)) == accept.applied
        sender.begin(self._store, self._live_entry, accept.applied)

    def _live_entry(self, gid: int, index: int) -> Entry:
        if index not in self._groups[gid].machine.live():
            raise KeyError(index)
        return self._read_entry(gid, index)

    def _receive_reply(self, node: int, reply: SnapshotPartReply) -> None:
        key = (reply.group, node)
        sender = self.transfers.get(key)
        if sender is None or reply.transfer != sender.transfer or reply.number >= sender.sent:
            return
        if not reply.ok:
            self._end_transfer(key, ok=False)
            return
        sender.received = max(sender.received, reply.number + 1)
        sender.moved_at_ms = self._clock.now_ms
        if sender.finished and sender.received == sender.sent:
            self._completed_indexes[key] = sender.meta.index
            self._end_transfer(key, ok=True)

    def _end_transfer(self, key: TransferKey, *, ok: bool) -> None:
        sender, group = self.transfers.pop(key), self._groups[key[0]]
        if sender.rows_ahead is not None:
            group.compactor.trim_staged(sender.rows_ahead.staged)
        sender.close()
        if ok:
            self._pins[key].moved_at_ms = self._clock.now_ms
            group.compactor.unpin_checkpoint(key)
        else:
            self._unpin(key)
        group.raft.report_snapshot(key[1], ok=ok, index=sender.meta.index)
        group.touch()

    def end_transfers_to(self, node: int) -> None:
        """The link is new, and the old one may have lost an offer or a part. The next transfer resumes."""
        for key in [key for key in self.transfers if key[1] == node]:
            self._end_transfer(key, ok=False)

    def drop_peer(self, node: int) -> None:
        """A peer has a new process, or is removed."""
        self.end_transfers_to(node)
        self._completed_indexes = {
            key: index for key, index in self._completed_indexes.items() if key[1] != node
        }

    def drop_group(self, gid: int) -> None:
        """The local replica is deleted."""
        for key in [key for key in self.transfers if key[0] == gid]:
            self.transfers.pop(key).close()
        self._pins = {key: pin for key, pin in self._pins.items() if key[0] != gid}

    def drop_stalled(self, *, is_low_on_disk: bool) -> None:
        """Give up transfers that stand still or began in another term, and pins that are useless or cost too much."""
        for key, sender in list(self.transfers.items()):
            raft = self._groups[sender.group].raft
            is_stalled = self._clock.now_ms - sender.moved_at_ms > STALLED_MS_MAX
            if is_stalled or raft.term != sender.term or not raft.is_leader:
                self._end_transfer(key, ok=False)
        for key in list(self._pins):
            self._loosen_pins(key, is_low_on_disk=is_low_on_disk)

    def _loosen_pins(self, key: TransferKey, *, is_low_on_disk: bool) -> None:
        group, sender, pin = self._groups[key[0]], self.transfers.get(key), self._pins[key]
        compactor = group.compactor
        if sender is None:
            self._follow_member(key, pin)
            if self._clock.now_ms - pin.moved_at_ms > NO_PROGRESS_GRACE_MS:
                self._unpin(key)
                return
        elif not sender.has_begun:
            return
        if is_low_on_disk or compactor.log_bytes_after(pin.index, group.applied) > PINNED_LOG_BYTES_MAX:
            compactor.log_pins.pop(key, None)
        is_overdue = (
            key not in compactor.log_pins
            or compactor.checkpoints_due(group.applied) > SKIPPED_CHECKPOINTS_MAX
        )
        if is_overdue and key in compactor.checkpoint_pins:
            if sender is not None and sender.needs_checkpoint and not self._has_lost_checkpoint(sender):
                sender.is_reading_ahead = True
                return
            compactor.unpin_checkpoint(key)

    def _follow_member(self, key: TransferKey, pin: _Pin) -> None:
        """The log goes behind a member that catches up, so that the bound counts only what it still lacks."""
        group, peer = self._groups[key[0]], key[1]
        progress = group.raft.progress.get(peer)
        if progress is not None and progress.match_index > pin.index:
            pin.index = progress.match_index
            if key in group.compactor.log_pins:
                group.compactor.log_pins[key] = pin.index
            if not group.raft.is_peer_caught_up(peer):
                pin.moved_at_ms = self._clock.now_ms

    def _pin(self, key: TransferKey) -> None:
        compactor = self._groups[key[0]].compactor
        self._pins[key] = _Pin(self._clock.now_ms, compactor.checkpoint.index)
        compactor.log_pins[key] = compactor.checkpoint.index
        compactor.pin_checkpoint(key)

    def _unpin(self, key: TransferKey) -> None:
        compactor = self._groups[key[0]].compactor
        self._pins.pop(key, None)
        compactor.log_pins.pop(key, None)
        compactor.unpin_checkpoint(key)
