"""Turns what the node's replicas have seen into notes. `apply` reads no old entry (ADR 31), so ids are read here."""

from typing import Final

from cluster.interfaces import DamagedRow, LogStore, ReadPending
from cluster.multiraft.directory import GroupDirectory
from cluster.token_bucket import TokenBucket
from node.broker.queues import commands
from node.broker.queues.commands.hollow import FoundSpan
from node.broker.queues.observer import LostMessages, Observations, TraceStep
from node.message.ids import read_ids
from node.session.tracing.notes import NO_DETAILS, Details, TraceNote, span_of
from node.session.tracing.ring import Source
from node.session.tracing.tracer import Tracer

READS_PER_S_MAX: Final = 2_000
READS_PER_TURN_MAX: Final = 200
"""Lost messages, or steps. A large message or entry counts for several."""
WAIT_MS_MAX: Final = 5_000
"""So long an observation waits for its entry to come from the disk, or for the metadata to have its queue."""
_DEAD_LETTERED_DETAILS: Final[Details] = {"dead_lettered": True}


class ObservationReader:
    """What it cannot read counts as skipped. It asks no peer for an entry: each replica has the same observations."""

    def __init__(
        self, observations: Observations, directory: GroupDirectory, store: LogStore, tracer: Tracer
    ) -> None:
        self._observations = observations
        self._directory = directory
        self._store = store
        self._tracer = tracer
        self._bucket = TokenBucket(READS_PER_S_MAX, 1000)
        self._deferred_losses: list[LostMessages] = []  # until the next tick
        self._deferred_steps: list[TraceStep] = []
        self._cached_entry = (0, 0, b"")

    @property
    def is_busy(self) -> bool:
        """Whether `tick` has anything to do."""
        observations = self._observations
        return bool(
            observations.losses
            or observations.steps
            or observations.skipped
            or self._deferred_losses
            or self._deferred_steps
        )

    def tick(self) -> None:
        observations = self._observations
        if self._deferred_losses or self._deferred_steps:
            observations.losses.extendleft(reversed(self._deferred_losses))
            observations.steps.extendleft(reversed(self._deferred_steps))
            self._deferred_losses, self._deferred_steps = [], []
        self.read()
        self.count_skipped()

    def read(self) -> bool:
        """Do a turn's share, before a transient group drops its dead entries. Returns whether there was any."""
        losses, steps, now_ms = (
            self._observations.losses,
            self._observations.steps,
            self._directory.clock.now_ms,
        )
        step_count, cost = min(len(steps), READS_PER_TURN_MAX), 0
        for _ in range(step_count):
            self._note_step(steps.popleft())
        while losses and cost < READS_PER_TURN_MAX and self._bucket.has_refilled(1, now_ms):
            cost += self._note_losses(losses.popleft(), READS_PER_TURN_MAX - cost)
        self._bucket.take(cost, now_ms)
        self._cached_entry = (0, 0, b"")
        return bool(cost or step_count)

    def count_skipped(self) -> None:
        skipped, self._observations.skipped = self._observations.skipped, {}
        for uid, count in skipped.items():
            if (source := self._tracer.source_of(uid)) is not None:
                self._tracer.losses.skip(source, count, self._directory.clock.ts)

    def _note_step(self, step: TraceStep) -> None:
        source, trace_flag = self._tracer.source_of(step.name[0]), step.trace_flag
        if source is None:
            if self._may_wait(step, step.name[0]):
                self._deferred_steps.append(step)
            return
        order, span = trace_flag.order(step.name[0], step.name[1:], step.number), None
        # A process that starts applies again what an earlier one has exported.
        if (
            step.waited_since_ms
            and self._directory[step.group].leads
            and step.at_ms >= self._tracer.started_ms
        ):
            span = span_of("wait", order, step.waited_since_ms)
        note = TraceNote(
            step.event, step.at_ms, trace_flag.ids, *source[:2], step.details, step.name, order, span
        )
        self._tracer.note(note, is_sampled=trace_flag.is_sampled)

    def _note_losses(self, lost: LostMessages, budget: int) -> int:
        """Returns the cost. What exceeds the budget goes back."""
        index, command_offset, first, count = lost.span
        source, cost, done = self._tracer.source_of(lost.uid), 1, 0
        try:
            if source is None:
                raise ReadPending
            if self._cached_entry[:2] != (lost.group, index):
                self._cached_entry = (lost.group, index, self._entry_data(lost.group, index))
                cost += len(self._cached_entry[2]) >> 15
            found = commands.find(self._cached_entry[2], command_offset, first, count)
        except ReadPending:
            if self._may_wait(lost, lost.uid):
                self._deferred_losses.append(lost)
                return cost
            found = FoundSpan(b"", 0, 0, count)
        except KeyError, DamagedRow:
            found = FoundSpan(b"", 0, 0, count)
        if source is not None and found.data:
            done, spent = self._note_lost_messages(lost, source, found, budget - cost)
            cost += spent
        else:
            done = found.messages
            self._observations.skip(lost.uid, done)
        self._observations.lost_count -= done
        if done < count:
            self._observations.losses.appendleft(
                lost._replace(span=(index, command_offset, first + done, count - done))
            )
        return cost

    def _note_lost_messages(
        self, lost: LostMessages, source: Source, found: FoundSpan, budget: int
    ) -> tuple[int, int]:
        """Returns how many it has noted, at least one, and their cost."""
        index, command_offset, first, _ = lost.span
        details, offset, done, cost = (
            _DEAD_LETTERED_DETAILS if lost.is_forwarded else NO_DETAILS,
            found.offset,
            0,
            0,
        )
        while done < found.messages and not (done and cost >= budget):
            ids, end = read_ids(found.data, offset)
            name = (lost.uid, index, command_offset, first + done)
            self._tracer.note(
                TraceNote(lost.event, lost.at_ms, ids, source.vhost, source.queue, details, name)
            )
            done, cost, offset = done + 1, cost + 1 + min((end - offset) >> 13, 16), end
        return done, cost

    def _entry_data(self, group: int, index: int) -> bytes:
        if group in self._directory.groups:
            return self._store.entry_nowait(group, index).data
        if group in self._directory.gateways:
            raise KeyError(group)  # the replica has moved away
        return self._directory.entry_data(group, index)

    def _may_wait(self, observation: LostMessages | TraceStep, uid: int) -> bool:
        """The metadata never learns of a queue whose uid has a special bit."""
        return uid < commands.INBOX_TARGET_BIT and self._directory.clock.ts < observation.at_ms + WAIT_MS_MAX
