"""One group on this node: its Raft core, its machine, and this node's stream of commands into it.

`collect` does the group's share of a turn. It forms batches, and proposes them or sends them to the leader. It asks the
Raft core what to write, send and apply, and applies what was committed. Nothing here waits or does IO: the log is read
through the synchronous view of the store.
"""

from dataclasses import dataclass
from typing import Any

from cluster.ports import GroupWrite, LogStore
from cluster.raft import recovering
from cluster.raft.catch_up_throttle import CatchUpThrottle
from cluster.raft.core import Raft
from cluster.raft.ready import Ready
from cluster.raft.rpc import RaftMessage
from cluster.replication import checkpoint, version
from cluster.replication.checksums import RollingHash, compute_report
from cluster.replication.envelope import Batch, Expect
from cluster.replication.latencies import Latencies
from cluster.replication.origin import GONE, HEADER, Intake, Origins, OriginStream
from cluster.replication.state_machine import Meta, StateMachine
from cluster.replication.turn import GroupOutput
from cluster.types import Entry, EntryKind, SnapshotMeta

CHECKPOINT_BYTES = 8 * 1024 * 1024
"""After this much applied log, a new checkpoint is worth its cost. As much of the log stays for slow members."""
CHECKPOINT_ENTRIES = 20_000
"""The same for logs of small entries, which a restart has to apply again one by one."""
IDLE_TICKS = 10
"""Ticks from one check of a group to the next. If nothing was applied in between, the group is calm, and is saved."""
IDLE_BYTES = 256 * 1024
"""A calm group is saved only if this much is unsaved: a restart applies less in no time."""
TRIMS_MAX = 512
"""Rows that one group trims in one turn: with many at once, the turn would take long."""
BARRIER_RETRY_MS = 500
"""A read without an answer by then may be lost with its leader. It is asked again under a new token."""
ASK_AGAIN_MS = 100
"""Least time between two requests for a refused batch: each makes the node send all its waiting batches."""


@dataclass(slots=True)
class ReadBarrier:
    """Someone waits until this replica is current."""

    request_id: int
    submitted: int  # number of own commands that must be applied first
    first_token: int = 0  # token of its first read; an answer to this or a later read will do
    token: int = 0  # token of the read under way, 0: none
    asked_at_ms: int = 0
    index: int = 0  # index that must be applied; 0: not known yet


class Group:
    """One replicated group on this node."""

    def __init__(
        self,
        raft: Raft,
        machine: StateMachine,
        store: LogStore,
        stream: OriginStream,
        touched: dict[int, "Group"],
        *,
        newest: int,
    ) -> None:
        """The machine is restored from the saved state in the store. `raft` starts at the position of this state.

        Args:
            touched: of the host; the groups that have something to do in the next turn.
            newest: the newest version that this program knows.

        Raises:
            NewerVersion: the saved state is of a newer version.
        """
        self.id = stream.group
        self.node = stream.node
        self.raft = raft
        self.machine = machine
        self.stream = stream
        self.origins = Origins()
        self.intake = Intake()
        self.rolling_hash = RollingHash()
        self.throttle = CatchUpThrottle(raft)
        self.applied = 0
        self.applied_term = 0
        self.last_ts = 0
        self._touched = touched
        self.held = False  # a member gets a snapshot, or waits for one: no checkpoint, no trim
        self.busy = False  # a checkpoint is on its way to the disk
        self._store = store
        self._newest = newest
        self.staged: list[tuple[bytes, bytes]] = []  # rows of a snapshot that has arrived completely
        self.installing = False  # the rows in `staged` are on their way to the disk
        self.installs = 0  # how often this replica has installed a snapshot
        self.latencies = Latencies(raft, stream)
        self.offered_ms = 0  # when leadership was last offered to the node that should have it
        self.resend_mark = 0  # seq of the oldest batch when the host last looked for overdue ones
        self._ready_term = 0  # the term in which this node leads and has applied an entry of its own
        self._put_off: list[Entry] = []  # committed entries that the next turn applies
        self._barriers: list[ReadBarrier] = []
        self._next_token = 1
        self._refused: dict[int, int] = {}  # node -> bytes of its batch that the log did not take
        self._asked_again_ms = 0
        self._expected: tuple[int, int, int, int] = (0, 0, 0, 0)  # the last Expect acted upon
        self._bytes_since = self._entries_since = self._unsaved_bytes = 0
        self._applied_before = 0  # `applied` at the last `_check_calm`
        self._is_calm = False  # the group is calm, so save its state
        self._checkpoint = SnapshotMeta(0, 0, 0, raft.configuration, machine.version)
        self._forgettable = self._checkpoint  # the next `_forget` lets the log begin after this
        self._trims: list[int] = []
        self._load()

    @property
    def leads(self) -> bool:
        """Whether this node leads the group and has applied an entry of its own term."""
        return self.raft.is_leader and self._ready_term == self.raft.term

    @property
    def checkpoint_meta(self) -> SnapshotMeta:
        """The newest saved state."""
        return self._checkpoint

    def _load(self) -> None:
        """Restore machine and streams from the saved rows, and find the rows that nobody needs any more."""
        view = self._store.view(self.id)
        meta = view.snapshot_meta()
        self.machine.version = version.to_follow(self.id, meta.machine_version, self._newest)
        checkpoint.restore(
            list(self._store.rows(self.id)), meta.index, self.origins, self.rolling_hash, self.machine
        )
        self.applied, self.applied_term, self.last_ts = meta.index, meta.term, meta.ts
        self._checkpoint = self._forgettable = meta
        live = self.machine.live()
        compacted = view.first_index() - 1
        self._trims = [i for i in self._store.stored_below(self.id, compacted) if i not in live]
        self.machine.take_dead()
        self._bytes_since = self._entries_since = self._unsaved_bytes = 0

    # -- what others ask of the group ------------------------------------------------------------------

    def touch(self) -> None:
        """Take part in the next turn, because there may be something to do."""
        self._touched[self.id] = self

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit one command for this group, on this node's stream.

        Args:
            is_deferred: nobody waits for the command. It goes with the next one that somebody waits for, or after a
                tick.
        """
        self.stream.submit(parts, is_deferred=is_deferred)
        if self.stream.can_form:
            self.touch()

    def barrier(self, request_id: int) -> None:
        """Put the ticket into `GroupOutput.passed` once this replica is current (Raft dissertation 6.4)."""
        # What was gathered becomes an entry behind all that is committed now. Once that entry is applied, so is the
        # rest, and nobody needs to ask how far it goes.
        index = self.applied if self.stream.has_gathered else 0
        self._barriers.append(ReadBarrier(request_id, self.stream.submitted, index=index))
        self.stream.hurry()
        self.touch()

    def receive_batch(self, node: int, data: bytes, outcome: GroupOutput) -> None:
        """Propose a batch of another node's stream if it is the next one. If one is missing, tell the node which."""
        sender, epoch, seq = HEADER.unpack_from(data)
        if sender == node and self.leads:
            self._take_batch(node, epoch, seq, data, outcome)
            self.touch()

    def _take_batch(self, node: int, epoch: int, seq: int, data: bytes, outcome: GroupOutput) -> None:
        if self.intake.accepts(node, epoch, seq):
            index = self.raft.propose(EntryKind.BATCH, [data])
            if index is None:
                self.intake.refused(node, epoch, seq)
                self._refused[node] = len(data)
                return
            if self._refused:
                self._refused.pop(node, None)
            if node != self.node:
                self.raft.peer_waits(node, index)
            return
        known, expected = self.intake.get(node)
        if epoch > known or seq > expected:
            outcome.expects.append((node, Expect(self.id, self.raft.term, known, expected)))

    def _ask_again(self, now_ms: int, outcome: GroupOutput) -> None:
        """Ask for refused batches once the log has room for them. Otherwise they would wait until they are overdue."""
        if not self.leads:
            self._refused.clear()
        elif now_ms - self._asked_again_ms >= ASK_AGAIN_MS:
            wanted = [node for node, size in self._refused.items() if self.raft.has_capacity(size)]
            if wanted:
                self._asked_again_ms = now_ms
                outcome.expects.extend((node, self.expect_of(node)) for node in wanted)

    def receive_expect(self, leader: int, expect: Expect, now_ms: int, outcome: GroupOutput) -> None:
        """The leader is ready for this node's stream from a seq on: send all batches that are not applied."""
        stream = self.stream
        said = (leader, expect.term, expect.epoch, expect.seq)
        if expect.term < self.raft.term:
            return
        repeated = said == self._expected and now_ms - stream.resent_at_ms < ASK_AGAIN_MS // 2
        stream.leader = leader
        if not repeated:
            self._expected = said
            self.resend(expect.seq if expect.epoch == stream.epoch else 1, now_ms, outcome)

    def resend(self, seq: int, now_ms: int, outcome: GroupOutput) -> None:
        """Send the stream's batches from seq on again, to the leader that asked for the stream last."""
        self.stream.resent_at_ms = now_ms
        for batch in self.stream.from_seq(seq):
            self._send_batch(batch.seq, batch.data, outcome)
        self.touch()

    def _send_batch(self, seq: int, data: bytes, outcome: GroupOutput) -> None:
        if self.stream.leader != self.node:
            outcome.batches.append((self.stream.leader, Batch(self.id, data)))
        elif self.leads:
            self._take_batch(self.node, self.stream.epoch, seq, data, outcome)

    def propose_gone(self, node: int, epoch: int) -> bool:
        """As the leader, propose that the process behind a stream has ended. False: not taken now, propose it again."""
        self.touch()
        return self.raft.propose(EntryKind.ORIGIN_GONE, [GONE.pack(node, epoch)]) is not None

    def propose_version(self, number: int) -> bool:
        """As the leader, propose a version that every node knows. False: not taken now, propose it again."""
        self.touch()
        return self.raft.propose(EntryKind.VERSION, [version.encode(number)]) is not None

    # An idle group has only heartbeats and answers to them. `step` and `tick` return these at once, because a share of
    # a turn costs several times as much.

    def step(self, message: RaftMessage) -> list[RaftMessage]:
        """Take a Raft message of another member. Returns the messages to send."""
        raft = self.raft
        if self._store.is_full:
            messages = self.throttle.step(message)
        else:
            raft.step(message)
            messages = raft.take_messages()
        if raft.has_ready():
            self.touch()
        return messages

    def tick(self) -> list[RaftMessage]:
        """One tick has passed, which mostly brings nothing to do. Returns the messages to send."""
        raft = self.raft
        raft.tick()
        messages = raft.take_messages()
        if raft.ticks % IDLE_TICKS == self.id % IDLE_TICKS:
            self._check_calm()
        if self.stream.has_gathered:
            self.stream.hurry()
            self.touch()
        elif self._barriers or self._refused or raft.has_ready():
            self.touch()
        return messages

    # -- a turn ----------------------------------------------------------------------------------------

    def collect(self, turn: int, now_ms: int, outcome: GroupOutput) -> None:
        """Do this group's share of a turn, with at most one Ready."""
        if self._put_off:
            self._apply(self._put_off, outcome)
            self._put_off = []
        stream = self.stream
        if stream.leader != self.raft.leader:
            stream.leader = 0
        for batch in stream.form(turn):
            if stream.leader:
                self._send_batch(batch.seq, batch.data, outcome)
        if self._barriers:
            self._ask_barriers(now_ms)
        if self.raft.has_ready():
            self._carry_out(self.raft.ready(), outcome)
        if self._barriers:
            self._pass_barriers(outcome)
        if self._refused:
            self._ask_again(now_ms, outcome)
        self.latencies.observe(now_ms)
        self._housekeeping(outcome)
        self.raft.is_lazy = not (stream.pending or self._barriers or self.machine.serves())
        if self.raft.has_ready():
            self.touch()

    def _carry_out(self, ready: Ready, outcome: GroupOutput) -> None:
        outcome.ready_number = ready.number
        outcome.messages = ready.messages
        outcome.messages_after_persist = ready.messages_after_persist
        outcome.snapshots_wanted = ready.snapshots_wanted
        if ready.must_sync:
            write = self._write(outcome)
            if ready.snapshot is not None:
                write.install, write.install_rows = ready.snapshot, self.staged
                write.install_applied = self.applied
                self.installing = True
            write.truncate_from = ready.truncate_from
            write.entries = ready.entries
            write.hard_state = ready.hard_state
        for state in ready.read_states:
            for barrier in self._barriers:
                if barrier.first_token <= state.token <= barrier.token and not barrier.index:
                    barrier.index = state.index
        if ready.entries and self._can_wait(ready.committed):
            # The leader waits for these entries to be durable. What is to be applied is less urgent, and waits for the
            # next turn.
            self._put_off = ready.committed
            outcome.goes_on = True
        elif ready.committed:
            self._apply(ready.committed, outcome)

    def _can_wait(self, committed: list[Entry]) -> bool:
        """Whether the next turn may apply these entries. A membership change must be in force before Raft goes on."""
        return bool(committed) and not (
            self.raft.is_leader or any(entry.kind == EntryKind.MEMBERSHIP for entry in committed)
        )

    def _write(self, outcome: GroupOutput) -> GroupWrite:
        if outcome.write is None:
            outcome.write = GroupWrite(self.id)
        return outcome.write

    def _apply(self, entries: list[Entry], outcome: GroupOutput) -> None:
        for entry in entries:
            assert entry.index == self.applied + 1
            self.applied, self.applied_term = entry.index, entry.term
            self.last_ts = max(self.last_ts, entry.ts)  # time never falls, whatever a leader wrote
            self._bytes_since += len(entry.data)
            self._unsaved_bytes += len(entry.data)
            self._entries_since += 1
            self.rolling_hash.add(entry)
            if entry.kind == EntryKind.BATCH:
                self._apply_batch(entry, outcome)
            elif entry.kind == EntryKind.MEMBERSHIP:
                self.raft.apply_membership(entry)
            elif entry.kind == EntryKind.ORIGIN_GONE:
                self._apply_gone(entry, outcome)
            elif entry.kind == EntryKind.COMPARE:
                outcome.checksums.append(compute_report(self.id, entry, self.rolling_hash, self.machine))
            elif entry.kind == EntryKind.VERSION:
                self.machine.version = version.to_follow(self.id, version.decode(entry.data), self._newest)
            if self._ready_term != entry.term and entry.term == self.raft.term and self.raft.is_leader:
                self._begin_leading(outcome)
        self.raft.time.last_ts = max(self.raft.time.last_ts, self.last_ts)
        self.raft.on_applied(self.applied)

    def _apply_batch(self, entry: Entry, outcome: GroupOutput) -> None:
        node, epoch, seq = HEADER.unpack_from(entry.data)
        if not self.origins.accepts(node, epoch, seq):
            return
        meta = Meta(entry.index, self.last_ts, node)
        known, expected = self.origins.get(node)
        if known != epoch and expected:
            self.publish_effects(self.machine.origin_gone(meta), outcome)
        self.origins.advance(node, epoch, seq)
        effects = self.machine.apply(meta, entry.data, HEADER.size)
        if node == self.node and epoch == self.stream.epoch:
            self.stream.accept_applied(seq)
            if self.raft.recovering:
                recovering.finish(self.raft)
            if self.stream.can_form or self._barriers:
                self.touch()
        self.publish_effects(effects, outcome)

    def _apply_gone(self, entry: Entry, outcome: GroupOutput) -> None:
        node, epoch = GONE.unpack(entry.data)
        if not self.origins.end(node, epoch):
            return
        self._refused.pop(node, None)
        effects = self.machine.origin_gone(Meta(entry.index, self.last_ts, node))
        if node != self.node:
            self.publish_effects(effects, outcome)
        elif epoch == self.stream.epoch:
            self._reset(outcome)

    def publish_effects(self, effects: list[Any], outcome: GroupOutput) -> None:
        """Keep effects from this epoch's first batch on. Earlier ones are of a replay, and their sessions are gone."""
        if effects and self.origins.get(self.node)[0] == self.stream.epoch:
            outcome.effects.extend(effects)

    def _reset(self, outcome: GroupOutput) -> None:
        self.stream.restart()
        self.submit(())  # an empty batch begins the new epoch without waiting for a client
        self._barriers.clear()
        outcome.effects.clear()
        outcome.reset = True

    def _begin_leading(self, outcome: GroupOutput) -> None:
        self._ready_term = self.raft.term
        members = self.raft.configuration.voters + self.raft.configuration.learners
        self.intake.begin(self.origins, members)
        for node in members:
            outcome.expects.append((node, self.expect_of(node)))

    def expect_of(self, node: int) -> Expect:
        """What this leader wants next from a node's stream."""
        return Expect(self.id, self.raft.term, *self.intake.get(node))

    # -- reads -----------------------------------------------------------------------------------------

    def _ask_barriers(self, now_ms: int) -> None:
        token = 0
        for barrier in self._barriers:
            if barrier.index or self.stream.applied < barrier.submitted:
                continue
            if barrier.token and now_ms - barrier.asked_at_ms < BARRIER_RETRY_MS:
                continue
            if not token:
                token = self._next_token
                self._next_token += 1
                self.raft.read_index(token)
            barrier.token, barrier.asked_at_ms = token, now_ms
            barrier.first_token = barrier.first_token or token

    def _pass_barriers(self, outcome: GroupOutput) -> None:
        waiting: list[ReadBarrier] = []
        for barrier in self._barriers:
            is_shown = barrier.submitted <= self.stream.applied
            if barrier.index and barrier.index <= self.applied and is_shown:
                outcome.passed.append(barrier.request_id)
            else:
                waiting.append(barrier)
        self._barriers = waiting

    # -- compaction ------------------------------------------------------------------------------------

    def _check_calm(self) -> None:
        """Have a calm group saved: then a restart has nothing to apply."""
        self.raft.time.now()
        self._is_calm = self.applied == self._applied_before and self._unsaved_bytes >= IDLE_BYTES
        if self._is_calm:
            self.touch()
        self._applied_before = self.applied

    def _housekeeping(self, outcome: GroupOutput) -> None:
        if self.held or self.busy or self.installing:
            return
        if self._bytes_since >= CHECKPOINT_BYTES or self._entries_since >= CHECKPOINT_ENTRIES:
            self._save(outcome)
            self._forget(outcome)
        elif self._is_calm or (self.machine.is_save_due and not self._trims):
            first = self._store.view(self.id).first_index()
            self._save(outcome)
            self._find_trims(first, first - 1)
        elif self._trims:
            self._write(outcome).trims = self._trims[:TRIMS_MAX]
            del self._trims[:TRIMS_MAX]
            if self._trims:
                self.touch()

    def _save(self, outcome: GroupOutput) -> None:
        """Save the state as it is now."""
        self._checkpoint = SnapshotMeta(
            self.applied, self.applied_term, self.last_ts, self.raft.configuration, self.machine.version
        )
        write = self._write(outcome)
        write.checkpoint = self._checkpoint
        write.checkpoint_rows = checkpoint.changed_rows(self.origins, self.rolling_hash, self.machine)
        write.hard_state = self.raft.hard_state
        self.busy = True
        self._is_calm = False
        self._unsaved_bytes = 0

    def _forget(self, outcome: GroupOutput) -> None:
        """Let the log begin after the checkpoint before this one. Checkpoints of a calm group do not count."""
        previous, self._forgettable = self._forgettable, self._checkpoint
        write = self._write(outcome)
        first = self._store.view(self.id).first_index()
        if previous.index >= first:
            write.compact_to, write.compact_term = previous.index, previous.term
        self._bytes_since = self._entries_since = 0
        self._find_trims(first, previous.index)

    def _find_trims(self, first: int, compact_to: int) -> None:
        """Find the rows that may go once the state is saved: Raft has forgotten them, and nothing in them is live.

        They may not go earlier. A restart or a slow member begins with the older saved state, in which they may be
        live.
        """
        live = self.machine.live()
        gone = {index for index in range(first, compact_to + 1) if index not in live}
        gone.update(index for index in self.machine.take_dead() if index <= compact_to)
        self._trims = sorted(gone.union(self._trims))

    def checkpoint_soon(self) -> None:
        """Save the state soon, and let the log begin later, because an entry in it cannot be read any more."""
        self._entries_since = CHECKPOINT_ENTRIES
        self.touch()

    def compact_soon(self) -> None:
        """Take a step towards a log without applied entries, because a disk is nearly full. It takes two steps."""
        if self.applied >= self.raft.log.first_index:
            self.checkpoint_soon()

    def saved(self) -> None:
        """The checkpoint is durable."""
        self.busy = False
        self.touch()

    def installed(self, outcome: GroupOutput) -> None:
        """The store holds another member's state, durably: load it."""
        self.staged, self.installing = [], False
        self.installs += 1
        self._load()
        self.raft.on_applied(self.applied)
        self._reset(outcome)
        self.touch()
