"""Transient groups, which have no log: queues that live on one node and end with its process.

The node that owns such a group applies commands itself. Other nodes send it their commands as they would to a
leader. It answers with the number of the next batch that it expects. This also tells them what is done, and
carries the replies of the machine. While the link between two nodes is broken, a third one relays both ways.
"""

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from cluster.cluster_time import LogTime
from cluster.replication.envelope import Batch, Expect
from cluster.replication.origin import BATCH_BYTES_MAX, BATCH_HEADER, CommandPipeline, Origins, PendingBatch
from cluster.replication.spill import INDEX_SPAN_MAX, SpilledEntries
from cluster.replication.state_machine import ApplyContext, RemoteReply, StateMachine
from cluster.replication.steps import CHECKPOINT_BUDGET_NS, STEP_EFFECTS_MAX, Steps, TurnBudget
from cluster.timeouts import RESEND_MS
from cluster.types import Entry, EntryKind, transient_group_of, transient_owner_of

TURN_BYTES_MAX = 8 * 1024 * 1024
"""Commands of this node that one turn carries out, in bytes. The last batch may exceed it."""
DIRTY_ENTRIES_MAX = 4_096
"""Nobody saves this group. After this many entries, the machine's notes for a checkpoint are thrown away."""
ENTRY_BYTES = 320
"""The memory of an entry beside its data, with its places in `entries` and in the machine's counts."""
COUNTING_STEPS_MAX = 4
"""A turn releases the entries of a purge or a deletion for so many steps of about a millisecond."""

_BATCH = EntryKind.BATCH  # enum attribute access is slow
_new_tuple = tuple.__new__  # makes a named tuple in a third of the time


class TransientGroup:
    """The transient group of this node.

    Commands of the node's own sessions cannot get lost on the way, so their batches need no numbers. Otherwise the
    group gathers them as an `CommandPipeline` does, and applies them.

    Attributes:
        epoch: of this node's commands. It ends only with the process.
        submitted, applied: how many of this node's commands were submitted, and applied.
        time: of the group. Its queues go by this time.
        dirty: there is something to do in a turn.
        entries: by index, all entries of this turn, and all that have a live message and are not `spilled`.
        memory_bytes: of `entries`.
        on_excess: it is called at the end of each turn in which they exceed `memory_bytes_max`.
        spilled: the entries on the disk. None: this group has no disk.
        awaits_disk: nothing is applied, because the disk has yet to take what exceeds the memory.
        needs_eviction: `evict_dead_entries` has work even if nothing is `fresh`.
        is_full: the node has no memory for the batches of others. They are dropped, so their senders repeat them.
        is_mid_apply: the budget of a turn has ended within an entry (steps.py).
        received: the batches of other nodes that are not applied yet, each with its sender.
    """

    leads = True

    def __init__(
        self, machine: StateMachine, node: int, epoch: int, time: LogTime, budget: TurnBudget
    ) -> None:
        self.id = transient_group_of(node)
        self.time = time
        self.node = node
        self.epoch = epoch
        self.submitted = self.applied = 0
        self.machine = machine
        self.dirty = False
        self.entries: dict[int, Entry] = {}
        self.memory_bytes = self.memory_bytes_max = 0
        self.on_excess: Callable[[], None] = lambda: None
        self.spilled: SpilledEntries | None = None
        self.is_full = self.awaits_disk = self.needs_eviction = False
        self._origins = Origins()
        self._index = self._rows_discarded_index = 0
        self.fresh: list[int] = []  # entries that were applied in this turn
        # Origins to which this node must report how far their pipelines are applied, each with the peer to send it to.
        self._replies_due: dict[int, int] = {}
        # By origin: (seq, reply) that it may still lack.
        self._replies: dict[int, list[tuple[int, bytes]]] = {}
        # (number of commands submitted up to its end, data).
        self._batches: deque[tuple[int, bytes]] = deque()
        self._parts: list[bytes] = []  # of the batch that is being gathered
        self._bytes = 0
        self.received: deque[tuple[int, Batch]] = deque()
        self.is_mid_apply = False
        self._budget = budget
        self._is_discarding_rows = False  # nothing is applied meanwhile, as in a checkpoint
        self._paused_apply: Steps[None] | None = None
        self._effects: list[Any] = []  # of this turn
        self._is_own_batch_next = False  # a batch of this node has waited for one of another, and goes next

    @property
    def pipeline(self) -> TransientGroup:
        """This group itself: it counts this node's commands."""
        return self

    @property
    def is_busy(self) -> bool:
        return self.dirty or self.awaits_disk

    def read_spilled(self, index: int) -> Entry:
        """Read an entry that is not in `entries`; see `SpilledEntries.read`."""
        if self.spilled is None:
            raise KeyError(index)
        return self.spilled.read(index)

    def spill(self, bytes_max: int) -> None:
        """Move the oldest entries to the disk: at least one, and as many as have taken so much memory."""
        assert self.spilled is not None
        assert not self.fresh
        oldest, size_bytes = list[Entry](), 0
        for entry in self.entries.values():
            more_bytes = len(entry.data) + ENTRY_BYTES
            if oldest and (
                size_bytes + more_bytes > bytes_max or entry.index - oldest[0].index >= INDEX_SPAN_MAX
            ):
                break
            oldest.append(entry)
            size_bytes += more_bytes
        self.spilled.add(oldest)
        self.memory_bytes -= size_bytes
        for entry in oldest:
            del self.entries[entry.index]

    def request_eviction(self) -> None:
        """Have a turn, and `evict_dead_entries` at its end, even without a command."""
        self.dirty = self.needs_eviction = True

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        size = 0
        for part in parts:
            size += len(part)
        if self._bytes + size > BATCH_BYTES_MAX:
            self._close_batch()
        self._parts += parts
        self._bytes += size
        self.submitted += 1
        if not is_deferred:
            self.dirty = True

    def _close_batch(self) -> None:
        if self._parts:
            self._batches.append((self.submitted, b"".join(self._parts)))
            self._parts, self._bytes = [], 0

    def hurry(self) -> None:
        """Apply deferred commands in the next turn, too: they have waited long enough, or somebody needs them now."""
        if self._parts:
            self.dirty = True

    def receive_batch(self, sender: int, batch: Batch) -> None:
        """Take a batch of another node's pipeline, which that node or a relay has sent."""
        if not self.is_full:
            self.received.append((sender, batch))
            self.dirty = True

    def repeat_reply(self, node: int) -> None:
        """A link to the peer is new. The last reply may be lost, and the peer's pipeline would wait for its resend."""
        if self._origins.get(node)[0]:
            self._replies_due.setdefault(node, node)
            self.dirty = True

    def collect(self, ts: int) -> tuple[list[Any], list[tuple[int, Expect]]]:
        """This turn's effects, and the replies for other nodes."""
        self._close_batch()
        budget = self._budget
        if self._is_discarding_rows:
            self._discard_changed_rows()
        has_work = (self._batches or self.received) and not self.awaits_disk
        if has_work and not self._is_discarding_rows and self.id not in budget.waiting:
            # It comes last in a turn, so it gets its share even if nothing is left.
            steps = self._paused_apply or self._apply_batches(ts)
            budget.run(self.id, steps, budget.share_ns)
            self._paused_apply = steps if self.is_mid_apply else None
        effects, self._effects = self._effects, []
        # Go on in the next turn with what was too much for this one: nothing from outside would start it.
        has_work = (self._batches or self.received) and not self.awaits_disk
        self.dirty = bool(has_work) or self._is_discarding_rows
        if self.dirty:
            budget.waiting.add(self.id)
        if not self._replies_due:
            return effects, []
        expects = [(sender, self._build_expect(node, sender)) for node, sender in self._replies_due.items()]
        self._replies_due.clear()
        return effects, expects

    def _build_expect(self, node: int, sender: int) -> Expect:
        replies = tuple(self._replies.get(node, ()))
        return Expect(self.id, 0, *self._origins.get(node), replies, 0 if sender == node else node)

    def _apply_batches(self, ts: int) -> Steps[None]:
        """Own batches and those of other nodes take turns. One that has paused is the last, as in a `Group`."""
        size = 0
        while True:
            self.is_mid_apply = True
            if self.received and not self._is_own_batch_next:
                yield from self._apply_received(*self.received[0], ts)
                self.received.popleft()
                self._is_own_batch_next = bool(self._batches)
            else:
                upto, data = self._batches[0]
                size += len(data)
                effects = yield from self._apply(self.node, data, 0, ts)
                if len(effects) > STEP_EFFECTS_MAX:
                    effects = yield from self._budget.publish_in_steps(effects, self._publish)
                self._effects += effects
                self._batches.popleft()
                self.applied, self._is_own_batch_next = upto, False
            self.is_mid_apply = False
            if self._paused_apply or size >= TURN_BYTES_MAX or not (self._batches or self.received):
                return
            yield

    def _apply_received(self, sender: int, batch: Batch, ts: int) -> Steps[None]:
        node, epoch, seq = BATCH_HEADER.unpack_from(batch.data)
        if self._origins.accepts(node, epoch, seq):
            effects = yield from self._apply(node, batch.data, BATCH_HEADER.size, ts)
            local = [effect for effect in effects if type(effect) is not RemoteReply]
            self._publish((yield from self._budget.publish_in_steps(local, self._publish)))
            self._origins.advance(node, epoch, seq)
            # Number 1 begins a new epoch.
            replies = [
                reply for reply in self._replies.pop(node, ()) if seq > 1 and reply[0] >= batch.pending_from
            ]
            replies += [(seq, effect.data) for effect in effects if type(effect) is RemoteReply]
            if replies and batch.pending_from:
                self._replies[node] = replies
        self._replies_due[node] = sender

    def _publish(self, effects: list[Any]) -> None:
        self._effects += effects

    def _apply(self, node: int, data: bytes, offset: int, ts: int) -> Steps[list[Any]]:
        self._index += 1
        # Keep the data even if no message outlives the batch: its effects may still deliver what is gone at its end.
        self.entries[self._index] = _new_tuple(Entry, (self._index, 0, _BATCH, ts, data))
        self.memory_bytes += len(data) + ENTRY_BYTES
        self.fresh.append(self._index)
        return self.machine.apply_in_steps(ApplyContext(self._index, ts, node), data, offset)

    def evict_dead_entries(self) -> None:
        """Drop the data of entries that nobody needs. Called when the effects of a turn have been carried out."""
        if self.is_mid_apply:
            return
        machine, entries, steps = self.machine, self.entries, 0
        while machine.is_counting and steps < COUNTING_STEPS_MAX:
            machine.count_more()
            steps += 1
        live = machine.live()
        for index in (*self.fresh, *machine.take_dead()):
            if index in live:
                continue
            if index in entries:
                self.memory_bytes -= len(entries[index].data) + ENTRY_BYTES
                del entries[index]
            elif self.spilled is not None and index <= self.spilled.last_index:
                self.spilled.drop(index)
        self.fresh.clear()
        self.needs_eviction = False
        if machine.is_counting or machine.is_save_due:  # more entries may be dead
            self.request_eviction()
        if self.memory_bytes > self.memory_bytes_max:
            self.on_excess()
        if self._index - self._rows_discarded_index >= DIRTY_ENTRIES_MAX or self.machine.is_save_due:
            self._discard_changed_rows()

    def _discard_changed_rows(self) -> None:
        steps = (None for _ in iter(self.machine.take_early_rows, []))
        self._is_discarding_rows = not self._budget.run(self.id, steps, CHECKPOINT_BUDGET_NS)
        if self._is_discarding_rows:
            self.dirty = True
        else:
            self._rows_discarded_index = self._index
            self.machine.checkpoint(full=False)


class TransientProxy:
    """This node's pipeline into the transient group of another node.

    Attributes:
        next_hop: the peer that gets the batches: the owner, or a relay; 0: there is no way now.
        progress_ms: when the owner last reported a batch as done, or when a batch came while none was pending.
    """

    leads = False

    def __init__(self, pipeline: CommandPipeline, dirty: dict[int, TransientProxy]) -> None:
        """Args: dirty: of the host; the proxies that have something to do in the next turn."""
        self.id = pipeline.group
        self.owner = transient_owner_of(pipeline.group)
        self.pipeline = pipeline
        self._dirty_proxies = dirty
        self.next_hop = 0
        self.progress_ms = 0
        self._owner_boot = 0  # of the owner's process for which the pipeline is

    @property
    def leader(self) -> int:
        return self.next_hop

    def touch(self) -> None:
        self._dirty_proxies[self.id] = self

    def follow(self, boot: int) -> bool:
        """Note that the owner has, or had, this process. Returns whether commands for an earlier one were dropped."""
        is_over = 0 < self._owner_boot < boot and self.pipeline.submitted > 0
        self._owner_boot = max(self._owner_boot, boot)
        if is_over:
            self.pipeline.restart()
        return is_over

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:  # noqa: ARG002 - never deferred
        self.pipeline.submit(parts)
        self._dirty_proxies[self.id] = self

    def collect(self, turn: int, now_ms: int) -> list[Batch]:
        if not self.pipeline.pending:
            self.progress_ms = now_ms
        formed = self.pipeline.form(turn)
        if formed:
            self.pipeline.resent_at_ms = now_ms
        return self._batches(formed)

    def resend(self, now_ms: int) -> list[Batch]:
        """The batches that the owner has not reported as carried out, to be sent again."""
        self.pipeline.resent_at_ms = now_ms
        return self._batches(self.pipeline.pending)

    def _batches(self, batches: Iterable[PendingBatch]) -> list[Batch]:
        pending = self.pipeline.pending
        return [Batch(self.id, batch.data, pending[0].seq) for batch in batches] if self.next_hop else []

    def overdue(self, now_ms: int) -> bool:
        """Whether the owner has been silent about sent batches for too long."""
        pipeline = self.pipeline
        return (
            bool(pipeline.pending)
            and now_ms - pipeline.resent_at_ms >= RESEND_MS * pipeline.resend_delay_factor
        )

    def receive_expect(self, expect: Expect, now_ms: int) -> list[RemoteReply]:
        """The owner has carried out everything below `expect.seq`. Returns its replies that are new."""
        pipeline = self.pipeline
        if expect.epoch != pipeline.epoch or not pipeline.pending or expect.seq <= pipeline.pending[0].seq:
            return []
        first = pipeline.pending[0].seq
        pipeline.accept_applied(expect.seq - 1)
        self.progress_ms = now_ms
        self._dirty_proxies[self.id] = self
        return [RemoteReply(data) for seq, data in expect.replies if seq >= first]
