"""One group on this node: its Raft core, its machine, and this node's pipeline of commands into it.

`collect` does the group's share of a turn. It forms batches, and proposes them or sends them to the leader. It takes
Raft's Ready, and applies what was committed. Nothing here waits or does IO: the log is read through the synchronous
view of the store.

Applying takes a share of the turn's budget (steps.py), and may pause within an entry. Raft goes on meanwhile.
Invariant: applied <= begun <= applied + 1. The machine has all of `applied`, and any part of `begun`. The sessions have
all effects of `applied`, and maybe the first ones of `begun`. Peers learn only of `applied`.

A leader takes batches through its intake (intake.py). The states of a replica are in take_over.py.
"""

from collections import deque
from collections.abc import Callable
from operator import attrgetter
from typing import Any, Final

from cluster.cluster_time import TICK_MS
from cluster.interfaces import GroupWrite, LogStore
from cluster.raft import membership, quiescence, recovering
from cluster.raft.catch_up_throttle import CatchUpThrottle
from cluster.raft.core import Raft
from cluster.raft.ready import Ready, Role
from cluster.raft.rpc import HeartbeatReply, InstallSnapshot, RaftMessage
from cluster.replication import rollback, roster_register, version
from cluster.replication.checkpoint import GroupState, SnapshotRows, StagedCheckpoint
from cluster.replication.checksums import compute_report
from cluster.replication.compactor import Compactor
from cluster.replication.envelope import Batch, Expect
from cluster.replication.gateway import Gateway
from cluster.replication.intake import Intake
from cluster.replication.latencies import CommandStopwatch, Latencies
from cluster.replication.origin import (
    BATCH_HEADER,
    ORIGIN_GONE_LAYOUT,
    RESTORED_EPOCH,
    UNKNOWN_POSITION,
    CommandPipeline,
)
from cluster.replication.outages import OUTAGE_LAYOUT
from cluster.replication.outbox import RelayBuffer, RelayBuffers
from cluster.replication.read_barriers import Barrier, ReadBarriers
from cluster.replication.state_machine import ApplyContext, RelayedEffects, StateMachine
from cluster.replication.steps import STEP_EFFECTS_MAX, Steps, TurnBudget, finish
from cluster.replication.take_over import MUTE, SERVING, TRANSITIONS, due_event
from cluster.replication.turn import GroupOutput
from cluster.roster import Roster
from cluster.types import BATCH, GUARANTEED_INFLIGHT_BYTES, METADATA_GROUP, Configuration, Entry, EntryKind

IDLE_CHECK_TICKS = 500 // TICK_MS
"""Ticks between two checks whether a group is idle."""
LAZY_APPLY_BYTES_MAX = 32 << 10
"""A lazy follower gathers committed entries until its next tick, or until they have so many bytes (ADR 17)."""

_FOLLOWER: Final = Role.FOLLOWER
_MEMBERSHIP: Final = EntryKind.MEMBERSHIP
_kind_of: Final = attrgetter("kind")
_new_tuple: Final = tuple.__new__  # makes a named tuple without a call


class Group:
    def __init__(
        self,
        raft: Raft,
        machine: StateMachine,
        store: LogStore,
        pipeline: CommandPipeline,
        touched: dict[int, Group],
        *,
        gateway: Gateway | None,
        floor: int,
        newest: int,
        outbox_retention_ticks: int,
        budget: TurnBudget,
        loaded: StagedCheckpoint | None = None,
    ) -> None:
        """Restore the machine from the checkpoint in the store. Raises UnsupportedVersion (version.py).

        `raft` starts at the checkpoint. `touched` is the host's set of groups that have work in the next turn.
        With a `gateway`, the replica begins as mute. Effects for gateways are kept for `outbox_retention_ticks` with a
        leader.
        """
        self.id = pipeline.group
        self.node = pipeline.node
        self.raft = raft
        self.machine = machine
        self.pipeline = pipeline
        state = GroupState(machine)
        self.origins, self.register, self.rolling_hash = state.origins, state.register, state.rolling_hash
        self.incarnations = state.incarnations
        self.intake = Intake(raft)
        self.outages = self.intake.outages
        self.agreed_version: Callable[[], int] = (
            int  # the newest that all nodes agree on, or 0; see `Upgrade`
        )
        # Drops the caches that would keep the old state in memory while a snapshot loads in its place.
        self.evict_caches: Callable[[], None] = lambda: None
        self.throttle = CatchUpThrottle(raft)
        self.applied = self.begun = self.applied_term = self.last_ts = 0
        self._groups_with_work = touched
        self.compactor = Compactor(raft, state, store, touch=self.touch, budget=budget)
        self._barriers = ReadBarriers(raft, pipeline)
        self._store = store
        self.floor, self._newest_version = floor, newest
        self._proposed_version = (0, 0)  # the term and the number of this node's last VERSION entry
        self.snapshot_rows = SnapshotRows()  # of a snapshot that has arrived completely
        self.loaded = loaded  # the state that they describe
        self.installing = False  # these rows are on their way to the disk, or from there into the machine
        self.is_unloaded = False  # the latter: the machine is empty, and nothing is applied
        self.installs = 0  # how often this replica has installed a snapshot
        self.latencies = Latencies(raft, pipeline)
        self.state, self.gateway = SERVING if gateway is None else MUTE, gateway
        machine.relayed = self.outboxes = RelayBuffers(outbox_retention_ticks // IDLE_CHECK_TICKS)
        self.supports_gateways = self.id != METADATA_GROUP  # each member has a replica of the metadata
        self.is_relay_status_due = False  # the relay has to tell the gateways, and clears this
        self._status_due_index = 0  # once this is applied, the relay sends another status
        # The first batch that is formed during the life of this replica.
        self._first_own_batch_id = (pipeline.epoch, pipeline.next_seq)
        # Term and index of the last ROSTER entry that this node has proposed.
        self._roster_proposal_position = (0, 0)
        self._unapplied: deque[Entry] = deque()  # committed entries that a later turn applies
        self.budget = budget
        self._paused: Steps[None] | None = None  # the rest of the entry `begun`
        self._relayed_effects: list[tuple[int, RelayBuffer, list[Any]]] = []  # its effects for other nodes
        self.served_turn = 0  # the last one in which it had a share of the budget
        self._apply_due_tick = 0  # the tick from which they are due
        self.is_quiescent = False  # it gets no ticks (cluster/multiraft/quiescence.py)
        # So that few checkpoints share a turn.
        self.check_idle_at = raft.ticks + 1 + self.id % IDLE_CHECK_TICKS
        self._turn = 0  # the last one in which this group took part
        self._load()

    @property
    def leads(self) -> bool:
        """Whether this node leads the group and has applied an entry of its own term."""
        return self.raft.is_leader and self.intake.term == self.raft.term

    @property
    def is_mid_apply(self) -> bool:
        """Whether the state is that of no position in the log. If so, the group takes part in the next turn."""
        return self._paused is not None

    @property
    def is_applying(self) -> bool:
        return self._paused is not None or bool(self._unapplied)

    # With `applied` and `installing`, what a `Gateway` knows of its shard too.

    @property
    def leader(self) -> int:
        return self.raft.leader

    @property
    def term(self) -> int:
        return self.raft.term

    @property
    def configuration(self) -> Configuration:
        return self.raft.configuration

    @property
    def version(self) -> int:
        return self.machine.version

    @property
    def revision(self) -> int:
        return self.register.revision

    @property
    def answers(self) -> CommandStopwatch:
        return self.latencies.answers

    def _load(self) -> None:
        meta = self._store.view(self.id).snapshot_meta()
        self.machine.version = version.effective_version(self.id, meta.machine_version, self._newest_version)
        self.compactor.restore(meta, self.loaded)
        self.loaded = None
        self.applied, self.applied_term, self.last_ts = meta.index, meta.term, meta.ts
        self.begun, self.outages.applied_ts = meta.index, meta.ts
        self.outboxes.clear()
        self._on_version()

    def _on_version(self) -> None:
        self._update_outboxes()
        if self.pipeline.note_version(self.version):
            (self.gateway or self).touch()

    def _update_outboxes(self) -> None:
        self.is_relay_status_due = self.supports_gateways
        self.outages.is_reported = self.id != METADATA_GROUP and self.version >= version.OUTAGES
        self.outboxes.set_origins(
            [node for node, _ in self.origins.alive() if self._relays_to(node)], self.begun
        )

    def _relays_to(self, node: int) -> bool:
        return (
            self.supports_gateways and node != self.node and not membership.is_voter(self.configuration, node)
        )

    # -- inputs ----------------------------------------------------------------------------------------

    def touch(self) -> None:
        """Take part in the next turn, because there may be something to do."""
        self._groups_with_work[self.id] = self
        if self.is_quiescent:
            self.wake()

    def wake(self) -> None:
        """Get ticks again. Whatever gives a group work that a tick must finish calls this, or `touch`."""
        if self.is_quiescent:
            self.is_quiescent = False
            quiescence.skip_ticks(self.raft, self.raft.clock.ticks)
            quiescence.restart_quorum_check(self.raft)

    def is_settled(self) -> bool:
        """Whether ticks would bring this replica nothing but heartbeats."""
        pipeline, intake = self.pipeline, self.intake
        if (
            pipeline.pending
            or pipeline.has_unbatched
            or self._barriers.waiting
            or intake.queued
            or intake.refused
            or intake.deferred
        ):
            return False
        if self.state is not SERVING or self.installing or self.id in self._groups_with_work:
            return False
        return quiescence.is_settled(self.raft)

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit one command for this group, on this node's pipeline.

        Nobody waits for a deferred command. It goes with the next one that somebody waits for, or after a tick.
        """
        self.pipeline.submit(parts, is_deferred=is_deferred)
        if self.pipeline.can_form_batch:
            self.touch()
        else:
            self.raft.has_next_batch = self.pipeline.is_awaited
            if self.is_quiescent:
                self.wake()

    def barrier(self, request_id: int) -> None:
        """Put the request id into `GroupOutput.passed` once this replica is current (Raft dissertation 6.4)."""
        self._barriers.add(request_id, self.applied)
        self.touch()

    def read_index(self) -> Barrier:
        """Request a ReadIndex, and catch up to it. Unlike `barrier`, this does not wait for this node's commands."""
        barrier = Barrier(request_id=0, submitted=0, index=0)
        self._barriers.waiting.append(barrier)
        self.touch()
        return barrier

    def is_barrier_waiting(self, barrier: Barrier) -> bool:
        return barrier in self._barriers.waiting

    def cancel(self, barrier: Barrier) -> None:
        if self.is_barrier_waiting(barrier):
            self._barriers.waiting.remove(barrier)

    def receive_batch(self, node: int, batch: Batch, output: GroupOutput) -> None:
        """Give a batch of another node's pipeline to the intake."""
        sender, epoch, seq = BATCH_HEADER.unpack_from(batch.data)
        if sender != node or not self.leads:
            return
        if batch.is_background:
            self.wake()
            self.intake.defer(node, epoch, seq, batch.data)
        else:
            self.intake.take(node, epoch, seq, batch.data, output)
            self.touch()

    def receive_expect(self, leader: int, expect: Expect, now_ms: int, output: GroupOutput) -> None:
        """The leader is ready for this node's pipeline from a seq on: send all batches that are not applied."""
        if expect.term >= self.raft.term and (seq := self.pipeline.take_expect(leader, expect, now_ms)):
            self.resend(seq, now_ms, output)

    def resend(self, seq: int, now_ms: int, output: GroupOutput) -> None:
        """Send the pipeline's batches from seq on again, to the leader that requested the pipeline last."""
        self.pipeline.resent_at_ms = now_ms
        for batch in self.pipeline.batches_from(seq):
            self._send_batch(batch.seq, batch.data, output)
        self.touch()

    def _send_batch(self, seq: int, data: bytes, output: GroupOutput, *, is_background: bool = False) -> None:
        if self.pipeline.leader != self.node:
            output.batches.append((self.pipeline.leader, Batch(self.id, data, is_background=is_background)))
        elif is_background:
            self.intake.defer(self.node, self.pipeline.epoch, seq, data)
        elif self.leads:
            self.intake.take(self.node, self.pipeline.epoch, seq, data, output)

    def propose_origin_gone(self, node: int, epoch: int) -> bool:
        """As the leader, propose that the process behind a pipeline has ended. False: propose it again later."""
        self.touch()
        if self.intake.deferred:
            # Its last acks still count. If others lack a batch, they resend it once it is overdue.
            self.intake.propose_deferred(GroupOutput())
        if self.raft.clock.interruptions != self.outages.interruptions:
            self.outages.report()
        return self.raft.propose(EntryKind.ORIGIN_GONE, [ORIGIN_GONE_LAYOUT.pack(node, epoch)]) is not None

    def propose_version(self, number: int) -> bool:
        """As the leader, propose a version that every node knows. False: not taken now, propose it again."""
        self.touch()
        return self.raft.propose(EntryKind.VERSION, [version.encode(number)]) is not None

    def raise_version(self, number: int) -> bool:
        """As the leader, propose a version unless the log has it, or a newer one. Returns whether it has now."""
        proposal = (self.raft.term, number)
        if number <= self.version or proposal <= self._proposed_version:
            return True
        if is_taken := self.propose_version(number):
            self._proposed_version = proposal
        return is_taken

    def propose_roster(self, roster: Roster) -> None:
        """As the leader, propose a newer roster, unless one is in flight. Repeat this until it is applied."""
        if self._is_roster_settled:
            index = self.raft.propose(EntryKind.ROSTER, [roster_register.encode(self.id, roster)])
            if index is not None:
                self._roster_proposal_position = (self.raft.term, index)
                self.touch()

    def follows(self, roster: Roster) -> bool:
        """Whether this node leads, and this roster is the last one in its log. Only then may it act on the roster."""
        return self._is_roster_settled and self.register.revision == roster.revision

    @property
    def _is_roster_settled(self) -> bool:
        return self.leads and self._roster_proposal_position <= (self.raft.term, self.applied)

    # An idle group has only heartbeats and answers to them. `step` and `tick` return these at once, because a share of
    # a turn costs several times as much.

    def step(self, message: RaftMessage) -> list[RaftMessage]:
        """Take a Raft message of another member. Returns the messages to send."""
        raft = self.raft
        if self.is_quiescent and message.__class__ is not HeartbeatReply:  # that answers its last heartbeat
            self.wake()
        if self._store.is_full or self.throttle.awaits_room:
            messages = self.throttle.step(message)
        else:
            raft.step(message)
            messages = raft.take_messages() if raft.messages else []
        if self.id not in self._groups_with_work and raft.has_ready():
            self.touch()
        return messages

    def tick(self) -> list[RaftMessage]:
        """One tick has passed, which mostly brings nothing to do. Returns the messages to send."""
        raft = self.raft
        raft.tick()
        messages = raft.take_messages() if raft.messages else []
        pipeline, intake = self.pipeline, self.intake
        if has_gathered := pipeline.has_unbatched and self.state is SERVING:
            pipeline.tick()
        is_waiting = (
            self.state is MUTE or self._barriers.waiting or intake.queued or intake.refused or intake.deferred
        )
        if is_waiting or self._unapplied or (has_gathered and pipeline.can_form_batch) or raft.has_ready():
            self.touch()
        return messages

    def check_idle(self) -> None:
        """Call this from the tick `check_idle_at` on, also for a quiescent group."""
        self.check_idle_at = self.raft.clock.ticks + IDLE_CHECK_TICKS
        now_ts = self.raft.time.now()
        if self.raft.leader and self.applied_term == self.raft.term:
            self.outages.note_leader(now_ts)
            if self.raft.is_leader and self.raft.has_ready():
                self.touch()
        self.compactor.check_idle(self.applied)
        self.compactor.compact_if_old(self.applied)
        if self.outboxes and self.raft.leader:
            self.outboxes.age(self.applied)

    # -- a turn ----------------------------------------------------------------------------------------

    def collect(self, turn: int, now_ms: int, output: GroupOutput) -> None:  # noqa: C901 - a list of steps
        """Do this group's share of a turn, with at most one Ready."""
        self._turn = turn
        raft, pipeline, intake, barriers = self.raft, self.pipeline, self.intake, self._barriers
        if self._paused or (self._unapplied and self._is_apply_due()):
            self._apply(output)
        if intake.deferred and intake.deferred_at_tick < raft.ticks:
            intake.propose_deferred(output)
        if self.state is MUTE:
            self._replace_gateway_if_due(None, output)
        elif pipeline.has_unbatched or pipeline.leader != raft.leader:
            self._send_new_batches(turn, output)
        if barriers.waiting:
            barriers.request_index(now_ms)
        if raft.has_ready():
            self._handle_ready(raft.ready(), output)
            if self.state is MUTE:  # by the next turn, a busy gateway is ahead again
                self._replace_gateway_if_due(None, output)
        if pipeline.expected[1] < self.applied_term:
            self._resend_to_new_leader(now_ms, output)
        if barriers.waiting:
            output.passed += barriers.take_passed(self.applied)
        if intake.queued or intake.refused:
            intake.drain(now_ms, output)
        if raft.is_leader or pipeline.pending or self.latencies.is_measuring:
            self.latencies.observe(now_ms)
        if not (self.installing or self._paused):
            self.compactor.step(self.applied, self.applied_term, self.last_ts, output)
        raft.has_next_batch = pipeline.is_awaited
        is_lazy = not self.machine.serves()
        if is_lazy is not raft.is_lazy:
            raft.set_lazy(is_lazy=is_lazy)
        if raft.has_ready():
            self.touch()

    def _send_new_batches(self, turn: int, output: GroupOutput) -> None:
        pipeline = self.pipeline
        if pipeline.leader != self.raft.leader:
            # A leader's Expect may overtake its first Raft message, and no second one follows.
            leader, term, _, _ = pipeline.expected
            pipeline.leader = leader if term >= self.raft.term else 0
        for batch in pipeline.form(turn):
            if pipeline.leader:
                self._send_batch(batch.seq, batch.data, output, is_background=batch.is_background)

    def _resend_to_new_leader(self, now_ms: int, output: GroupOutput) -> None:
        """A leader that has committed an entry of its term sends an Expect. Do not wait for it: it may be lost."""
        raft = self.raft
        if self.state is SERVING and raft.leader not in (0, self.node) and self.applied_term == raft.term:
            self.pipeline.assume_expect(raft.leader, raft.term)
            self.resend(1, now_ms, output)

    def _replace_gateway_if_due(self, following: Entry | None, output: GroupOutput) -> None:
        """As a mute replica, take the pipeline from the gateway. `following` is applied next."""
        gateway = self.gateway
        assert gateway is not None
        event = due_event(gateway, self.applied, self.origins, following)
        if event is None or self.begun > self.applied or self.is_unloaded:
            return
        self.state, self.gateway, output.has_replaced_gateway = TRANSITIONS[self.state][event], None, True
        if event == "lose_relay":
            self._restart_epoch(output)
            return
        if gateway.leader:
            self.pipeline.expected = (gateway.leader, gateway.term, 0, 0)
        if self.raft.recovering:
            self.submit(())
        for request_id, _ in gateway.barriers:
            self.barrier(request_id)

    def delete(self) -> list[int]:
        """This replica takes part in no turn any more. Returns the request ids of the barriers that still wait."""
        self.state, self.gateway, self._paused = TRANSITIONS[self.state]["delete"], None, None
        self.compactor.detach()
        return [barrier.request_id for barrier in self._barriers.waiting if barrier.request_id]

    def _handle_ready(self, ready: Ready, output: GroupOutput) -> None:
        output.messages = ready.messages
        output.snapshots_wanted = ready.snapshots_wanted
        if ready.messages_after_persist:
            output.ready_number, output.messages_after_persist = ready.number, ready.messages_after_persist
        if ready.must_sync:
            output.ready_number = ready.number
            write = output.write = GroupWrite(self.id, entries=ready.entries, hard_state=ready.hard_state)
            if ready.snapshot is not None:
                write.install, write.install_applied = ready.snapshot, self.applied
                self.snapshot_rows.put_into(write)
                self.installing = True
            write.truncate_from, write.is_retained = ready.truncate_from, self.machine.is_retaining
        for state in ready.read_states:
            self._barriers.on_read_state(state)
        if ready.committed:
            self._take_committed(ready, output)

    def _take_committed(self, ready: Ready, output: GroupOutput) -> None:
        if not (self._unapplied or self._paused):
            self._apply_due_tick = self.raft.ticks + 1
        self._unapplied += ready.committed
        if self.raft.is_leader:
            self._apply(output)
        elif not self._is_apply_due() and all(map(self._is_batch_of_peer, ready.committed)):
            return
        elif ready.entries and self._can_defer_apply(ready.committed):
            # The leader waits for these entries to be durable. What is to be applied is less urgent, and waits for the
            # next turn.
            self._apply_due_tick, output.goes_on = 0, True
        else:
            self._apply(output)

    def _is_apply_due(self) -> bool:
        """False only for a lazy follower, where nobody waits for the batches of other nodes."""
        raft = self.raft
        return bool(
            raft.role is not _FOLLOWER
            or raft.ticks >= self._apply_due_tick
            or raft.applying_bytes >= LAZY_APPLY_BYTES_MAX
            or raft.is_apply_window_full
            or raft.log.pending_snapshot
            or self._barriers.waiting
            or self.state is MUTE
            or self.machine.serves()
        )

    def _is_batch_of_peer(self, entry: Entry) -> bool:
        return entry.kind == BATCH and BATCH_HEADER.unpack_from(entry.data)[0] != self.node

    def _can_defer_apply(self, committed: list[Entry]) -> bool:
        """Whether the next turn may apply these entries. A membership change should be in force soon.

        A mute replica must not wait either, or it might never draw level with its gateway. Nor must a large entry: it
        would stay in memory while all other groups read theirs.
        """
        if self.state is MUTE or self.raft.applying_bytes > GUARANTEED_INFLIGHT_BYTES:
            return False
        return _MEMBERSHIP not in map(_kind_of, committed)

    def _apply(self, output: GroupOutput) -> None:
        """Apply as much as the group's share of the budget allows."""
        if self.is_unloaded:
            return
        budget, paused = self.budget, self._paused
        self.output = output  # steps outlast a turn, so they must not keep it
        if self.raft.log.pending_snapshot:  # it replaces these entries, and its configuration is in force
            self._unapplied.clear()
            if paused:
                finish(paused)
            self._paused = None
        elif budget.left_ns > 0 and self.id not in budget.waiting and not self.compactor.is_saving:
            self.served_turn, steps = self._turn, paused or self._apply_entries()
            budget.run(self.id, steps, budget.share_ns)
            self._paused = steps if self.begun > self.applied else None
        del self.output
        if self._paused or self._unapplied:
            budget.waiting.add(self.id)
            self._apply_due_tick, output.goes_on = 0, True
        if 0 < self._status_due_index <= self.applied:
            self._status_due_index, self.is_relay_status_due = 0, self.supports_gateways
        if self.last_ts > self.raft.time.last_ts:
            self.raft.time.last_ts = self.last_ts
        self.raft.on_applied(self.applied)

    def _apply_entries(self) -> Steps[None]:
        """An entry that has paused is the last of its turn. So whatever waits for the end of an entry gets a chance."""
        while True:
            entry = self._unapplied.popleft()
            assert entry.index == self.applied + 1
            if self.state is MUTE:
                self._replace_gateway_if_due(entry, self.output)
            if entry.term != self.applied_term:
                self._begin_incarnation(entry)
            self.begun = entry.index
            if entry.ts > self.last_ts:  # time never falls, whatever a leader wrote
                self.last_ts = entry.ts
            self.compactor.applied_bytes += len(entry.data)
            self.rolling_hash.add(entry)
            if entry.kind == BATCH:
                yield from self._apply_batch(entry)
            elif entry.kind == EntryKind.ORIGIN_GONE:
                yield from self._apply_origin_gone(entry)
            elif entry.kind == EntryKind.OUTAGE:
                self.outages.applied_ts = self.last_ts
                yield from self.machine.skip_outage(OUTAGE_LAYOUT.unpack(entry.data)[0], self.last_ts)
            else:
                self._apply_control_entry(entry, self.output)
            self.applied, self.applied_term = entry.index, entry.term
            if self._relayed_effects:
                self._fill_outboxes()
            if self.raft.is_leader and self.intake.term != entry.term == self.raft.term:
                self._begin_leading(self.output)
            if self._paused or not self._unapplied:
                return
            yield

    def _apply_control_entry(self, entry: Entry, output: GroupOutput) -> None:
        if entry.kind == EntryKind.MEMBERSHIP:
            self._apply_membership(entry, output)
        elif entry.kind == EntryKind.ROSTER:
            self.register.apply(entry.data)
            self.is_relay_status_due = self.supports_gateways
        elif entry.kind == EntryKind.COMPARE:
            output.checksums.append(compute_report(self.id, entry, self.rolling_hash, self.machine))
        elif entry.kind == EntryKind.VERSION:
            self.machine.version = version.effective_version(
                self.id, version.decode(entry.data), self._newest_version
            )
            self._begin_incarnation(entry)
            self._on_version()

    def _begin_incarnation(self, entry: Entry) -> None:
        if self.machine.version >= version.INCARNATIONS:
            self.incarnations.begin(entry)

    def _apply_batch(self, entry: Entry) -> Steps[None]:
        node, epoch, seq = BATCH_HEADER.unpack_from(entry.data)
        if not self.origins.accepts(node, epoch, seq):
            return
        self.outages.applied_ts = self.last_ts
        meta = _new_tuple(ApplyContext, (entry.index, self.last_ts, node, self.incarnations.present))
        current_epoch, expected = self.origins.by_node.get(node, UNKNOWN_POSITION)
        if current_epoch != epoch:
            self._begin_incarnation(entry)
            meta = meta._replace(incarnation=self.incarnations.present)
            self._notice_rollback(meta, current_epoch, epoch)
            if expected:
                yield from self._end_sessions(meta)
            if self._relays_to(node):
                self.outboxes[node] = RelayBuffer(floor=0)
            self.origins.advance(node, epoch, 0)
        effects = yield from self.machine.apply_in_steps(meta, entry.data, BATCH_HEADER.size)
        if len(effects) > STEP_EFFECTS_MAX:
            effects = yield from self.budget.publish_in_steps(effects, self.publish_effects)
        self.origins.advance(node, epoch, seq)
        if node in self.outboxes:
            self.outboxes.fresh[node] = None
        elif node == self.node and epoch == self.pipeline.epoch and self.state is SERVING:
            self.pipeline.accept_applied(seq)
            if self.raft.recovering and (epoch, seq) >= self._first_own_batch_id:
                recovering.finish(self.raft)
            has_gathered = self.pipeline.has_unbatched
            if has_gathered and self.pipeline.linger(self._turn):
                self.output.goes_on = True
            elif (has_gathered and self.pipeline.can_form_batch) or self._barriers.waiting:
                self.touch()
        if effects:
            self.publish_effects(effects)

    def _notice_rollback(self, meta: ApplyContext, last_epoch: int, epoch: int) -> None:
        if meta.origin == rollback.ORIGIN:
            if epoch & rollback.DATA_LOSS_FLAG:
                self.machine.rolled_back(meta.ts)
        elif self.machine.version >= version.TRUSTED_STARTS and rollback.is_trusted_start(last_epoch, epoch):
            self.machine.fell_out_of_step(meta)
            self.machine.rolled_back(meta.ts)

    def _end_sessions(self, meta: ApplyContext) -> Steps[None]:
        effects = yield from self.machine.origin_gone_in_steps(meta)
        self.publish_effects((yield from self.budget.publish_in_steps(effects, self.publish_effects)))

    def _apply_membership(self, entry: Entry, output: GroupOutput) -> None:
        before = membership.members(self.raft.configuration)
        after = membership.members(self.raft.apply_membership(entry))
        self._update_outboxes()
        if self.leads:
            # A removed member gets no more entries. Its gateway takes over at a status that covers all that it has.
            self._status_due_index = self.raft.last_index
            output.expects += [
                (node, self.intake.next_batch_request(node)) for node in after if node not in before
            ]

    def _apply_origin_gone(self, entry: Entry) -> Steps[None]:
        node, epoch = ORIGIN_GONE_LAYOUT.unpack(entry.data)
        if not self.origins.end(node, epoch):
            return
        self.outages.applied_ts = self.last_ts
        if (node, epoch) == (rollback.ORIGIN, RESTORED_EPOCH):
            self.machine.rolled_back(self.last_ts)
        self.intake.refused.pop(node, None)
        if self.outboxes.pop(node, None) is not None:
            self.outboxes.fresh[node] = None
        meta = ApplyContext(entry.index, self.last_ts, node, self.incarnations.present)
        if node != self.node:
            yield from self._end_sessions(meta)
            return
        if epoch == self.pipeline.epoch and self.state is SERVING:
            self._restart_epoch(self.output)
        self._set_aside_relayed_effects((yield from self.machine.origin_gone_in_steps(meta)))

    def publish_effects(self, effects: list[Any]) -> None:
        """Keep effects from this epoch's first batch on. Earlier ones are of a replay, and their sessions are gone."""
        if self.outboxes:
            self._set_aside_relayed_effects(effects)
        if (
            self.state is SERVING
            and self.origins.by_node.get(self.node, UNKNOWN_POSITION)[0] == self.pipeline.epoch
        ):
            self.output.effects += effects

    def _set_aside_relayed_effects(self, effects: list[Any]) -> None:
        """Take out the effects for other nodes. They go into their outboxes when the entry ends."""
        if effects and type(effects[-1]) is RelayedEffects:
            for node, relayed in effects.pop().by_origin.items():
                self._relayed_effects.append((node, self.outboxes[node], relayed))

    def _fill_outboxes(self) -> None:
        for node, outbox, effects in self._relayed_effects:
            outbox.add(self.applied, effects)
            self.outboxes.fresh[node] = None
        self._relayed_effects.clear()

    def _restart_epoch(self, output: GroupOutput) -> None:
        self.pipeline.restart()
        self.submit(())  # an empty batch begins the new epoch without waiting for a client
        self._barriers.waiting.clear()
        output.effects.clear()
        output.reset = True

    def _begin_leading(self, output: GroupOutput) -> None:
        self.is_relay_status_due = self.supports_gateways
        self.intake.begin(self.origins)
        self._upgrade_early()
        self.outages.begin_leading()
        for node, epoch in sorted(self.origins.alive(), key=lambda each: each[0] != rollback.ORIGIN):
            if epoch == RESTORED_EPOCH:  # before any batch, so unacked messages return ahead of all consumers
                self.propose_origin_gone(node, epoch)
        for node in membership.members(self.raft.configuration):
            output.expects.append((node, self.intake.next_batch_request(node)))
            self.raft.peer_waits(node, self.applied)  # it may have given batches to an earlier leader

    def _upgrade_early(self) -> None:
        """The floor goes ahead of all batches. And an old version would ignore a rollback or an outage."""
        is_shard = self.id != METADATA_GROUP
        is_restored = (rollback.ORIGIN, RESTORED_EPOCH) in self.origins.alive()  # a founder waits for no peer
        if is_restored or self.version < self.floor or (is_shard and self.outages.is_long):
            number = max(self.agreed_version(), self.floor)
        else:
            number = 0
        is_proposed = number > self.version and self.raise_version(number)
        self.outages.is_reported = is_shard and (number if is_proposed else self.version) >= version.OUTAGES

    def compact_soon(self) -> None:
        """Take one of the two steps towards a log without applied entries, because a disk is nearly full."""
        if self.applied >= self.raft.log.first_index:
            if self.compactor.awaits_lagging_follower():
                self.compactor.request_checkpoint()
            else:
                self.compactor.request()

    def stage(self, message: InstallSnapshot, rows: SnapshotRows, loaded: StagedCheckpoint | None) -> None:
        """If Raft takes the position of a snapshot, its next Ready has the snapshot, and the group writes the rows.

        If a shard's staged rows come without their `loaded` state, the caller must `finish_install` once the group
        `is_unloaded`. The metadata loads them by itself, in one step.
        """
        self.raft.step(message)
        if self.raft.log.pending_snapshot is message.meta:
            self.snapshot_rows, self.loaded = rows, loaded
        else:
            self.compactor.trim_staged(rows.staged)
            if loaded is not None:
                loaded.discard()
        self.touch()

    def installed(self, output: GroupOutput) -> None:
        """A snapshot is durably installed in the store: take its state, or make room for that."""
        rows, self.snapshot_rows = self.snapshot_rows, SnapshotRows()
        self.installs += 1
        if self.loaded is None:
            self.evict_caches()
        if rows.staged and self.loaded is None and self.id != METADATA_GROUP:
            # `applied` stays below the snapshot, so no new barrier passes, and the restart ends those that wait.
            self.is_unloaded = True
            self.machine.restore(())
        else:
            self.finish_install(self.loaded)
        if self.state is SERVING:
            self._restart_epoch(output)
        self.touch()

    def finish_install(self, loaded: StagedCheckpoint | None) -> None:
        self.loaded, self.installing, self.is_unloaded = loaded, False, False
        self._load()
        self.raft.on_applied(self.applied)
        self.touch()

    @property
    def has_snapshot_pending(self) -> bool:
        """Whether Raft has taken a snapshot whose state the machine does not have yet."""
        return self.installing or self.raft.log.pending_snapshot is not None


Handle = Group | Gateway
"""What this node's sessions use a replicated group through."""
