"""The snapshots that a node receives: it stores their parts, sets their pace, and installs them.

A sender has only a few parts in flight, so a receiver slows it down by deferring its replies: until the part is
durable, and while the rate limit is exceeded. That bounds the sum over all senders, whatever release they run.
A follow-up snapshot has no rate limit (snapshot_senders.py).

The rows of a large state are staged in the store as they come (packed_rows.py). One write installs them, so a crash
leaves the old replica or the new one. Complete snapshots are loaded in steps, one after the other, and the reply to the
last part waits for that.

A snapshot is loaded before it is installed, beside the old state. But two large states of a shard may not fit, so there
the install comes first, and the old state is freed. If that load fails, the replica is deleted, and recovers.

Anything in a node may read the metadata in any turn, so it is never empty between two. It is loaded beside the old
state for as long as memory is spare. Otherwise the install comes first, and one long step frees the old state and loads
the new one.
"""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from cluster.cluster_time import Clock
from cluster.interfaces import DamagedRow, GroupWrite, LogStore
from cluster.raft import catch_up_throttle
from cluster.raft.rpc import InstallSnapshot
from cluster.repair.snapshot import SnapshotReceiver, part_bytes, rate_limit
from cluster.repair.snapshot_senders import STALLED_MS_MAX
from cluster.replication.checkpoint import SnapshotRows, StagedCheckpoint
from cluster.replication.envelope import (
    PeerProtocolError,
    SnapshotAccept,
    SnapshotOffer,
    SnapshotPart,
    SnapshotPartReply,
)
from cluster.replication.group import Group
from cluster.replication.messenger import Messenger
from cluster.replication.steps import Steps
from cluster.replication.turn import GroupOutput
from cluster.roster import Roster
from cluster.types import METADATA_GROUP, Entry

KEEPALIVE_MS = STALLED_MS_MAX // 5
"""How often a sender that waits for this node gets the accept again, so that it does not give up."""
LOAD_SPARE_BYTES_MIN = 64 << 20
"""A load may take so much memory from one measurement to the next."""


@dataclass(slots=True)
class _DeferredReply:
    """Args: turn: it leaves when this turn is durable; None: the open one."""

    receiver: SnapshotReceiver
    message: SnapshotAccept | SnapshotPartReply
    turn: int | None


@dataclass(slots=True)
class _SnapshotLoad:
    answer: _DeferredReply
    loaded: StagedCheckpoint
    steps: Steps[None] | None = None  # None: it has not begun
    is_handed_over: bool = False  # to Raft


class SnapshotReceivers:
    """Receives the snapshots of all groups, at a bounded rate.

    Attributes:
        spare_bytes: of this node's memory, as last measured.
    """

    def __init__(
        self,
        groups: Mapping[int, Group],
        store: LogStore,
        clock: Clock,
        *,
        bytes_per_s_max: int,
        messenger: Messenger,
        write: Callable[[Group, GroupOutput], None],
        delete_replica: Callable[[Group], None],
    ) -> None:
        """`write` is as in `EntryRepair`. `bytes_per_s_max` is for all transfers together."""
        self._can_resume = True
        self._groups = groups
        self._store = store
        self._clock = clock
        self._rate_limit = rate_limit(bytes_per_s_max)
        self.received_bytes = 0  # of all snapshots, since this process began
        self.spare_bytes = LOAD_SPARE_BYTES_MIN
        self._messenger = messenger
        self._write = write
        self._delete_replica = delete_replica
        self._receivers: dict[int, SnapshotReceiver] = {}
        # By group: the index of the last snapshot that came whole.
        self._completed_indexes: dict[int, int] = {}
        self._loads: dict[int, _SnapshotLoad] = {}  # by group; the first one is running
        # By group: the sender of a snapshot that has failed to load.
        self._malformed_senders: dict[int, int] = {}
        self._answers_awaiting_write: deque[_DeferredReply] = deque()
        self._throttled_answers: list[_DeferredReply] = []
        # By group: the last answer that has left, and to whom.
        self._last_answers: dict[int, tuple[int, SnapshotAccept | SnapshotPartReply]] = {}
        self.is_busy = False  # answers may wait, and any turn may send one
        self._keepalive_at_ms = 0
        messenger.on(SnapshotOffer, self._receive_offer)
        messenger.on(SnapshotPart, self._receive_part)

    def follow(self, roster: Roster) -> None:
        """A recovery may have replaced entries that were committed, so no transfer resumes after one."""
        self._can_resume = roster.generation == 0

    def drop_group(self, gid: int) -> None:
        """The local replica is deleted."""
        self._receivers.pop(gid, None)
        self._completed_indexes.pop(gid, None)
        self._loads.pop(gid, None)
        self._last_answers.pop(gid, None)

    def repeat_answers(self, node: int) -> None:
        """The link is new, and the old one may have lost them. The sender need not have noticed the break."""
        for sender, answer in self._last_answers.values():
            if sender == node:
                self._messenger.send(node, answer)

    def _answer(self, node: int, answer: SnapshotAccept | SnapshotPartReply) -> None:
        self._last_answers[answer.group] = node, answer
        self._messenger.send(node, answer)

    def drop_outdated(self) -> None:
        """Free the rows of transfers from an earlier term. The next leader may need no snapshot to replace them."""
        for gid, receiver in list(self._receivers.items()):
            if receiver.term < self._groups[gid].raft.term:
                self._abandon(gid)

    def _abandon(self, gid: int) -> None:
        if (receiver := self._receivers.pop(gid, None)) is not None:
            self._groups[gid].compactor.trim_staged(receiver.rows.staged)

    def _receive_offer(self, node: int, offer: SnapshotOffer) -> None:
        group = self._groups[offer.group]
        self._report_malformed_snapshot(node, offer.group)
        if offer.term < group.raft.term or group.has_snapshot_pending or offer.group in self._loads:
            return
        self._abandon(offer.group)
        receiver = SnapshotReceiver(node, offer.term, offer.meta, offer.transfer)
        receiver.rows = SnapshotRows(staged=group.compactor.begin_staging())
        receiver.start_after = self._resume_index(group, offer.meta.index)
        receiver.is_follow_up = self._completed_indexes.get(offer.group) == group.applied
        self._receivers[offer.group] = receiver
        # It waits behind earlier parts. Else each new transfer would add to what a stuck disk has not written.
        self._answers_awaiting_write.append(_DeferredReply(receiver, receiver.accept(offer.group), 0))
        self.is_busy = True

    def _resume_index(self, group: Group, index_max: int) -> int:
        """Up to which index this node has the live entries, in rows that an install keeps.

        Every transfer stores its entries in ascending order, from what was applied then. So what an interrupted one has
        left has no gaps, unless it builds on log rows that count as not applied since a restart.
        """
        if not self._can_resume or group.raft.last_index > group.applied:
            return group.applied
        return max(group.applied, self._store.last_stored(group.id, index_max))

    def _receive_part(self, node: int, part: SnapshotPart) -> None:
        group, receiver = self._groups[part.group], self._receivers.get(part.group)
        reply = SnapshotPartReply(part.group, part.term, part.index, part.number, True, part.transfer)
        if part.group in self._loads and self._loads[part.group].answer.receiver.matches(node, part):
            return
        if receiver is None or not receiver.matches(node, part) or not receiver.add(part):
            self._answer(node, reply._replace(ok=False))
            return
        if self.is_too_large(group, receiver):
            self._abandon(part.group)
            group.throttle.back_off()
            self._answer(node, reply._replace(ok=False))
            return
        receiver.moved_at_ms = self._clock.now_ms
        self.received_bytes += (size_bytes := part_bytes(part))
        if not receiver.is_follow_up:
            self._rate_limit.take(size_bytes, self._clock.now_ms)
        has_written = self._write_entries(group, receiver) | self._stage_rows(group, receiver.rows)
        answer, self.is_busy = _DeferredReply(receiver, reply, None if has_written else 0), True
        if not receiver.complete:
            self._answers_awaiting_write.append(answer)
            return
        del self._receivers[part.group]
        loaded = StagedCheckpoint(receiver.meta, group.machine.blank())
        self._loads[part.group] = _SnapshotLoad(answer, loaded)
        self._load_more(durable_turn=0)
        self._report_malformed_snapshot(node, part.group)

    def _report_malformed_snapshot(self, node: int, gid: int) -> None:
        """A link can end only at a message. So a load that fails in a later turn is reported at the next offer."""
        if self._malformed_senders.pop(gid, None) == node:
            raise PeerProtocolError(f"a snapshot of group {gid} that cannot be restored")

    def is_too_large(self, group: Group, receiver: SnapshotReceiver) -> bool:
        """Whether a snapshot brings more than this node has room for. Its rows count unless they replace others."""
        if not self._lacks_room(group):
            return False
        size_bytes = sum(len(entry.data) for entry in receiver.entries)
        if group.throttle.awaits_room:
            size_bytes += receiver.rows.size_bytes
        return size_bytes > catch_up_throttle.FULL_DISK_SNAPSHOT_BYTES_MAX

    def _lacks_room(self, group: Group) -> bool:
        return self._store.is_full or group.throttle.awaits_room

    def _write_entries(self, group: Group, receiver: SnapshotReceiver) -> bool:
        """Returns whether the open turn writes any."""
        if self._lacks_room(group) and not receiver.complete:
            return False
        entries = [entry for entry in receiver.entries if not self._is_stored(group.id, entry)]
        receiver.entries.clear()
        if entries:
            self._write(group, GroupOutput(write=GroupWrite(group.id, live_rows=entries)))
        return bool(entries)

    def _stage_rows(self, group: Group, rows: SnapshotRows) -> bool:
        """Returns whether the open turn writes any."""
        if blocks := rows.stage():
            self._write(group, GroupOutput(write=GroupWrite(group.id, live_rows=blocks)))
        return bool(blocks)

    def _is_stored(self, gid: int, entry: Entry) -> bool:
        """Whether a transfer that was given up has left this entry beside the log. A second copy would cost space."""
        if entry.index <= self._store.view(gid).last_index():
            return False  # a row of the log goes when the snapshot is installed
        try:
            return self._store.entry(gid, entry.index) == entry
        except KeyError, DamagedRow:
            return False

    def _load_more(self, durable_turn: int) -> None:
        gid, load = next(iter(self._loads.items()))
        group, receiver = self._groups[gid], load.answer.receiver
        if load.steps is not None and not load.is_handed_over and self._must_free_first(group, load):
            load.steps = None
            load.loaded.discard()
        if load.steps is None:
            if receiver.rows.staged and not self._is_durable(load, durable_turn):
                return
            self._begin_load(group, load)
        if load.steps is not None:
            if not self._run_load(group, load, load.steps):
                return
            if load.is_handed_over:
                group.finish_install(load.loaded)
            else:
                self._hand_over(group, load, load.loaded)
        elif group.has_snapshot_pending:
            return
        self._completed_indexes[gid] = receiver.meta.index
        self._answers_awaiting_write.append(load.answer)
        del self._loads[gid]

    def _is_durable(self, load: _SnapshotLoad, durable_turn: int) -> bool:
        """Whether the store has all parts."""
        parts = [each for each in self._answers_awaiting_write if each.receiver is load.answer.receiver]
        return all(each.turn is not None and each.turn <= durable_turn for each in (*parts, load.answer))

    def _begin_load(self, group: Group, load: _SnapshotLoad) -> None:
        """It leaves the load without steps while the install is on its way to the disk, and if Raft has refused it."""
        rows = load.answer.receiver.rows
        if group.is_unloaded:
            load.steps = load.loaded.read(self._store.rows(group.id))
        elif load.is_handed_over:
            return
        elif self._must_free_first(group, load):
            self._hand_over(group, load, None)
        else:
            load.steps = load.loaded.read(rows.read(self._store, group.id))

    def _must_free_first(self, group: Group, load: _SnapshotLoad) -> bool:
        """Whether the old state must be freed before the new one is loaded."""
        if not (load.answer.receiver.rows.staged and group.applied):
            return False
        return group.id != METADATA_GROUP or self.spare_bytes < LOAD_SPARE_BYTES_MIN

    def _hand_over(self, group: Group, load: _SnapshotLoad, loaded: StagedCheckpoint | None) -> None:
        receiver, load.is_handed_over = load.answer.receiver, True
        message = InstallSnapshot(receiver.sender, group.node, receiver.term, receiver.meta)
        group.stage(message, receiver.rows, loaded)

    def _run_load(self, group: Group, load: _SnapshotLoad, steps: Steps[None]) -> bool:
        """Returns whether the state is loaded. A load that fails is dropped."""
        group.touch()  # for another turn
        if group.is_unloaded:  # as a leader, it would keep the whole shard waiting
            group.raft.no_campaign_until = max(group.raft.no_campaign_until, group.raft.ticks + 2)
        try:
            return group.budget.run(group.id, steps, group.budget.share_ns // 2)
        except Exception:  # noqa: BLE001 - malformed rows may raise anything
            receiver = self._loads.pop(group.id).answer.receiver
            self._malformed_senders[group.id] = receiver.sender
            load.loaded.discard()
            if group.is_unloaded:
                self._delete_replica(group)
            else:
                group.compactor.trim_staged(receiver.rows.staged)
            return False

    def send(self, *, open_turn: int, durable_turn: int) -> None:
        """Go on loading, and send the answers that may leave. Call this in each turn while `is_busy`."""
        for answer in (*self._answers_awaiting_write, *[load.answer for load in self._loads.values()]):
            if answer.turn is None:
                answer.turn = open_turn
        if self._loads:
            self._load_more(durable_turn)
        while self._answers_awaiting_write and (self._answers_awaiting_write[0].turn or 0) <= durable_turn:
            self._throttled_answers.append(self._answers_awaiting_write.popleft())
        now_ms = self._clock.now_ms
        is_exceeded = not self._rate_limit.has_refilled(0, now_ms)
        answers, self._throttled_answers = self._throttled_answers, []
        for answer in answers:
            if self._must_wait(answer, is_rate_exceeded=is_exceeded):
                answer.receiver.moved_at_ms = now_ms  # it waits for this node alone
                self._throttled_answers.append(answer)
            else:
                self._answer(answer.receiver.sender, answer.message)
        self.is_busy = bool(self._answers_awaiting_write or self._throttled_answers or self._loads)
        if (self._throttled_answers or self._loads) and now_ms >= self._keepalive_at_ms:
            self._keepalive_at_ms = now_ms + KEEPALIVE_MS
            waiting = (*self._throttled_answers, *[load.answer for load in self._loads.values()])
            for gid, receiver in {answer.message.group: answer.receiver for answer in waiting}.items():
                self._messenger.send(receiver.sender, receiver.accept(gid))

    def _must_wait(self, answer: _DeferredReply, *, is_rate_exceeded: bool) -> bool:
        """Only replies within a running transfer wait. So a small snapshot never waits for large ones."""
        gid, receiver = answer.message.group, answer.receiver
        if self._receivers.get(gid) is not receiver or not isinstance(answer.message, SnapshotPartReply):
            return False
        return is_rate_exceeded and not receiver.is_follow_up
