"""Forwards dead letters from a queue's outbox to their targets. Moved messages go this way too, and are never dropped.

The leader of the source queue's group reads the dead letters from the queue machine, and routes them by its own
metadata. An `OutboxSender` for each queue sees that they arrive once. A letter that cannot go is set aside, where
dead_letter_retries.py or route_watch.py takes it up. An outbox outlives its queue, and then goes by its tombstone.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from functools import partial
from itertools import islice
from typing import Any, Final, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import Overflowed, Rejection
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands import MessageOptions, merge_ranges
from node.broker.queues.commands.costs import splits_runs
from node.broker.queues.commands.hollow import FoundSpan
from node.broker.queues.commands.publishing import Move
from node.broker.queues.commands.waiting_letters import set_aside
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DROPPABLE_REASONS, DeadLetter
from node.broker.queues.state.waiting_letters import NOTHING, Obstacle, WaitingLetters
from node.broker.version import Capability
from node.message.content_header import STATED_ZERO
from node.session.context import SessionContext
from node.session.flow_control.charges import FANOUT
from node.session.forwarding.dead_letter_routing import (
    Arrival,
    DeadLetterRouter,
    DeadLetterTemplate,
    TemplateCache,
    can_never_take,
    drops_unroutable,
)
from node.session.forwarding.dead_letter_windows import DeadLetterWindows, window_of
from node.session.forwarding.outbox_sender import BatchScript, OutboxSender, Outcome, enqueue
from node.session.interfaces import NodeInterface
from node.session.pending_requests import Script, Task
from node.session.publishing.route_cache import NOWHERE, RoutePlan
from node.session.publishing.router import NoPlanYet

Outbox = Iterable[tuple[int, DeadLetter]]
"""Letters of one queue: runs, each with the sequence number of its first message."""
BatchOptions = tuple[int, int, int, bytes, Move | None, bool]

IN_FLIGHT_MAX = 512
"""Most dead letters of a queue in flight. Their targets must remember so many numbers."""
IN_FLIGHT_BYTES_MAX = 4 << 20
"""Most bytes of dead letters of a queue in flight."""
PROPERTIES_WEIGHT = 8
"""A byte of properties counts so many times for that bound, because it is decoded and encoded again."""
STEP_WORK_MAX = 600
"""What the forwarders of a node do in one step together, counted in letters that are like the one before."""
UNLIKE_LETTER_WORK: Final = 5
"""Any other letter takes so much more work, because it needs a template or a batch of its own."""
INFLOW_DISCOUNT: Final = 16
"""So many times less counts a letter for each that joins the outbox meanwhile. A turn may bring thousands."""
RETRY_MS = 1000
"""Retry interval for a letter that can neither go nor be set aside."""
LONG_AWAY_MS = 60_000
"""Until a target has been away for so long, its letters are not set aside if that could bring them to their bound."""


class SetAside(NamedTuple):
    """What letters must wait for; see the command `set_aside`."""

    targets: tuple[tuple[int, Obstacle], ...]
    is_partial: bool = False


_UNTIL_ROUTED: Final = SetAside(())


class Answer(NamedTuple):
    """What the targets of a batch have replied.

    Args:
        refused: positions in the batch, ascending.
        full: the uids of some of the queues that have refused them.
        missing: how many of the queues are deleted.
    """

    refused: list[commands.Range]
    full: set[int]
    missing: int


class DeadLetterBatch:
    """Consecutive dead letters with the same route. `options` are priority, time to live, due time, BCC keys and move.

    Attributes:
        route: all their targets.
        plan: those to which they are sent now.
        fates: the first and the last number of those that have not reached all targets, and what becomes of them.
        cost_bytes: what they take in the queues of a costly plan. It is a part of `size_bytes`, so windows cut by it.
        is_droppable: all have just expired or exceeded a length limit.
    """

    def __init__(
        self,
        first: int,
        route: RoutePlan,
        options: BatchOptions,
        *,
        is_moved: bool,
    ) -> None:
        self.first, self.last = first, first - 1
        self.fates: list[tuple[int, int, Exit | SetAside]] = []
        self.route = self.plan = route
        self.blocked = _UNTIL_ROUTED
        self.options = options
        self.is_moved = is_moved
        self.is_droppable = True
        self.packed: list[bytes] = []
        self.trace_flags: dict[int, commands.TraceFlag] = {}
        self.size_bytes = self.cost_bytes = 0

    def is_continued_by(
        self, number: int, route: RoutePlan, options: BatchOptions, *, is_moved: bool
    ) -> bool:
        is_alike = route is self.route and options == self.options and is_moved == self.is_moved
        return is_alike and number == self.last + 1

    def leave_out(self, targets: tuple[tuple[int, Obstacle], ...]) -> None:
        """The letters are not sent to these queues, but set aside for them."""
        self.plan = self.route.without(frozenset([uid for uid, _ in targets]))
        self.blocked = SetAside(targets, is_partial=bool(self.plan.groups))

    def add(self, packed: bytes, properties_bytes: int) -> None:
        if self.plan.is_costly:
            cost_bytes = self.plan.split_bytes if self.packed else self.plan.run_bytes
            self.cost_bytes += cost_bytes
            self.size_bytes += cost_bytes
        self.packed.append(packed)
        self.last += 1
        self.size_bytes += len(packed) + (PROPERTIES_WEIGHT - 1) * properties_bytes

    def note(self, first: int, last: int, fate: Exit | SetAside) -> None:
        if self.fates and self.fates[-1][1:] == (first - 1, fate):
            first = self.fates.pop()[0]
        if first <= last:
            self.fates.append((first, last, fate))

    def note_refused(self, positions: Iterable[commands.Range], fate: Exit | SetAside) -> None:
        """Note the fate of the refused letters, and that all others wait for the targets that were left out."""
        start = self.first
        for first, last in positions:
            if self.blocked.targets:
                self.note(start, self.first + first - 1, self.blocked)
            start = min(self.first + last, self.last) + 1
            self.note(self.first + first, start - 1, fate)
        if self.blocked.targets:
            self.note(start, self.last, self.blocked)


def _adds_memory(plan: RoutePlan) -> bool:
    return len(plan.uids) > 1 or any(splits_runs(record.settings) for record in plan.records)


def _submit_done(
    node: NodeInterface, group: int, uid: int, in_flight: deque[DeadLetterBatch], last: int
) -> None:
    """It needs no reply: the origin repeats it while this node leads, and the next leader sends all again."""
    parts: commands.Parts = ()
    dropped: list[tuple[int, int, Exit]] = []
    reported = in_flight[0].first - 1 if in_flight else 0
    while in_flight and in_flight[0].last <= last:
        for first, end, fate in in_flight.popleft().fates:
            if isinstance(fate, SetAside):
                if reported < first - 1:
                    parts += commands.dead_letters_done(uid, first - 1, dropped)
                parts += set_aside(uid, end, fate.targets, is_partial=fate.is_partial)
                dropped, reported = [], end
            else:
                dropped.append((first, end, fate))
    if reported < last:
        parts += commands.dead_letters_done(uid, last, dropped)
    node.submit(group, parts)


class DeadLetterForwarder:
    """Forwards the due letters of one queue, whose group this node leads.

    There is a new one whenever the outbox has been empty, so it must be in no reference cycle (`tune_gc`).
    """

    def __init__(
        self,
        context: SessionContext,
        windows: DeadLetterWindows,
        group: int,
        uid: int,
        trace_flags_of: Callable[[DeadLetter], commands.TraceFlags],
        *,
        admit: Callable[[], bool],
        cache: TemplateCache,
        last_number: Callable[[], int],
        waiting: Callable[[], WaitingLetters | None],
    ) -> None:
        """`admit` says whether the nodes have room for a batch that takes more in its targets than it frees here."""
        self._admit = admit
        self._context = context
        self._windows = windows
        self._awaited_window: int | None = None  # it has stopped the last `forward`
        self._granted_window: int | None = None  # the present `forward` has waited for it
        self._trace_flags_of = trace_flags_of
        self._last_number = last_number
        self._waiting = waiting
        self._group = group
        self._uid = uid
        self._in_flight: deque[DeadLetterBatch] = deque()
        self._open_batch: DeadLetterBatch | None = None  # the present `forward` may add to it
        self._low = 0  # the first number of the outbox, at the present `forward`
        self._sender = OutboxSender(
            context, partial(_submit_done, context.node, group, uid, self._in_flight), RETRY_MS
        )
        self._synced_through_seq = 0  # the metadata here is as new as the dead letters up to this number
        self._last_unroutable_seq = 0  # the end of the outbox when a letter has last found no queue
        self._dead_end_seq = 0  # the present `forward` has stopped here, because no letter can have a route
        self._drained_end_seq = 0
        self._drained: set[int] = set()  # targets that were empty, and so take the letters below that number
        self._work = 0.0  # of the present `forward`
        self._seen_number = last_number()  # the outbox ended here at the last step
        self._inflow_count = 0  # so many more letters get the `INFLOW_DISCOUNT`
        self._cache = cache
        self._router = DeadLetterRouter(context, uid, cache)

    def run(
        self,
        task: Task,
        outbox: Callable[[], Outbox],
        next_turn: Callable[[], Script],
        pay: Callable[[float], None],
    ) -> Script:
        """It goes on until it is closed. The replies to the batches that are in flight then no longer matter.

        `pay` gets the share of a step that it has used.
        """
        sync = self._context.metadata_sync
        try:
            while True:
                if paused_ms := self._sender.pause_left_ms():
                    yield from task.sleep(paused_ms)
                elif not sync.need():
                    yield from sync.await_current(task)
                else:
                    self._work = 1  # it takes some to find that nothing can go
                    self._note_inflow()
                    self.forward(outbox())
                    pay(self._work / STEP_WORK_MAX)
                    if self._last_unroutable_seq > self._synced_through_seq:
                        # A binding made on another node may not be here yet. Slowness is no reason to drop a message.
                        yield from task.barrier()
                        self._synced_through_seq = self._last_unroutable_seq
                    if self._awaited_window is None:
                        yield from next_turn()
                    else:
                        yield from self._windows.wait(self._awaited_window, next_turn)
        finally:
            self._sender.restart()
            self._cache.clear()

    def _note_inflow(self) -> None:
        """What was there at the start, or is more than can be in flight, is a backlog and goes in small steps."""
        seen_number, self._seen_number = self._seen_number, self._last_number()
        self._inflow_count = min(self._inflow_count + self._seen_number - seen_number, IN_FLIGHT_MAX)

    def _count_work(self, work: int) -> None:
        """Of one letter."""
        if self._inflow_count > 0:
            self._inflow_count -= 1
            self._work += work / INFLOW_DISCOUNT
        else:
            self._work += work

    def forward(self, outbox: Outbox) -> None:
        """Send the dead letters that were not sent yet, within the in-flight limits."""
        sender = self._sender
        self._granted_window, self._awaited_window = self._awaited_window, None
        if sender.sent and self._in_flight and self._gives_up(self._in_flight[0]):
            sender.restart()
        if not sender.sent:
            # The creation of a target may be lost with a batch, and only a new template repeats it.
            self._cache.clear()
        record = self._router.queue_record()
        if record is None or record.group != self._group:
            return  # the queue, or its move to this group, will soon be in this node's metadata. Or its vhost is gone
        if self._context.node.metadata.is_shard_uncertain(self._uid):
            return  # a twin would use the numbers of other messages
        self._router.follow_metadata()
        try:
            self._send_runs(record, outbox)
        finally:  # a letter that meets a fault must not hold up those before it
            self._submit_open_batch()

    def _send_runs(self, record: QueueRecord, outbox: Outbox) -> None:
        """A batch spans runs, because a client that rejects messages one by one makes a run of each."""
        self._low, self._dead_end_seq, room, runs = 0, 0, self._in_flight_max(), iter(outbox)
        for first, dead_letter in runs:
            self._low, stop = self._low or first, first + room
            last = first + dead_letter.run[3] - 1
            room -= dead_letter.run[3]
            if last <= self._sender.sent:
                continue
            if not self._context.memory.has_room(FANOUT):  # each run then needs its own admission
                self._submit_open_batch()
            if dead_letter.target or record.settings.dead_letters:
                if not self._send(record, dead_letter, first, stop):
                    if self._dead_end_seq:
                        self._drop_unread(last, runs)
                    return
            elif self._router.is_deleted() and first < stop:
                self._skip(first, last, Exit.ABANDONED)
            else:
                # Either the dead letter exchange is gone, and the group will soon drop the messages. Or it will soon
                # be in this node's metadata.
                return

    def _drop_unread(self, last: int, later: Outbox) -> None:
        """Drop the rest of a run that has met a dead end, and the droppable runs behind it.

        Nobody reads them, so a length limit cannot push out letters faster than they go.
        """
        for first, letter in islice(later, IN_FLIGHT_MAX - 1):
            if letter.target or letter.reason not in DROPPABLE_REASONS or first > self._synced_through_seq:
                break
            last = first + letter.run[3] - 1
            self._work += 1
        self._skip(self._dead_end_seq, last, Exit.UNROUTABLE)

    def _in_flight_max(self) -> int:
        return IN_FLIGHT_MAX

    def _gives_up(self, batch: DeadLetterBatch) -> bool:
        """Whether one of its queues is away. The next attempt sets the letters aside for that one."""
        away = list(filter(self._windows.is_away, batch.plan.groups))
        return bool(away) and any(each.group in away for each in batch.plan.records)

    def _keeps_letters(self) -> bool:
        """Whether a letter that no queue takes must wait."""
        record = self._router.queue_record()
        return record is not None and record.settings.keeps_dead_letters

    def _drops_unroutable(self) -> bool:
        record = self._router.queue_record()
        return record is not None and drops_unroutable(self._context.node.metadata, record)

    def _skip(self, first: int, last: int, reason: Exit) -> None:
        """Send the messages with these numbers nowhere."""
        self._submit_open_batch()
        nothing = DeadLetterBatch(
            max(first, self._sender.sent + 1), NOWHERE, (0, -1, 0, b"", None, False), is_moved=False
        )
        nothing.last = last
        nothing.note(nothing.first, last, reason)
        self._submit(nothing, last)

    def _send(self, record: QueueRecord, dead_letter: DeadLetter, first: int, stop: int) -> bool:
        """Send the unsent messages of a run whose numbers are below `stop`. Returns whether more can be sent now."""
        index, command_offset, first_record, count = dead_letter.run[:4]
        number = max(first, self._sender.sent + 1)
        if number >= stop:
            return False
        left = first + count - number
        try:
            data = self._context.node.entry_data(self._group, index)
            found = commands.find(data, command_offset, first_record + number - first, left)
        except RepairPending:
            return False  # the next tick tries again
        except LostEntry:
            found = FoundSpan(b"", 0, 0, left)
        end = number + found.messages
        if not found.data:
            self._skip(number, end - 1, Exit.UNREADABLE)
            return found.messages == left
        offset, arrival = found.offset, Arrival.of_command(found.data, found.command_offset)
        batch, is_moved = self._open_batch, dead_letter.target > 0
        trace_flags, move = self._trace_flags_of(dead_letter), Move(self._last_number())
        previous: DeadLetterTemplate | None = None
        while number < min(end, stop) and not self._is_full(batch):
            try:
                prepared, packed, body_bytes, offset = self._router.prepare(
                    record, dead_letter, found.data, offset, arrival
                )
                route = self._route(record, dead_letter, prepared, body_bytes)
            except NoPlanYet:  # the next tick tries again
                break
            self._count_work(1 if prepared is previous else 1 + UNLIKE_LETTER_WORK)
            fate, previous = None, prepared
            if not route.groups and (fate := self._fate_without_route(dead_letter, prepared, number)) is None:
                break
            options = (
                prepared.priority,
                prepared.ttl_ms,
                dead_letter.due_ms,
                prepared.bcc,
                move if prepared.is_move else None,
                prepared.is_move and (arrival.is_dead_letter or dead_letter.has_died),
            )
            if batch is None or not batch.is_continued_by(number, route, options, is_moved=is_moved):
                following = DeadLetterBatch(number, route, options, is_moved=is_moved)
                if not (self._may_begin(following, after=batch) and self._is_within_rate(following, packed)):
                    break
                self._submit_open_batch()
                batch = self._open_batch = following
            elif not (self._may_add(batch.plan) and self._is_within_rate(batch, packed)):
                break
            if (record_number := first_record + number - first) in trace_flags:
                batch.trace_flags[len(batch.packed)] = trace_flags[record_number]
            batch.add(packed, len(prepared.properties) + len(prepared.bcc))
            batch.is_droppable &= dead_letter.reason in DROPPABLE_REASONS
            if fate is not None:
                batch.note(number, number, fate)
            number += 1
            if self._context.taps.open and not dead_letter.target:
                self._show_to_taps(record, packed, route)
        return number == first + count

    def _route(
        self, record: QueueRecord, dead_letter: DeadLetter, prepared: DeadLetterTemplate, body_bytes: int
    ) -> RoutePlan:
        """Raises NoPlanYet."""
        plan = prepared.plan
        if dead_letter.target:
            # If its target is gone, it goes to the end of its queue, unless that can take it back.
            is_returned = not (plan.groups or prepared.is_move or self._router.is_deleted())
            return self._router.plan_to(record) if is_returned else plan
        if plan.may_refuse and can_never_take(plan, body_bytes) and self._keeps_letters():
            return NOWHERE
        return plan

    def _fate_without_route(
        self, dead_letter: DeadLetter, prepared: DeadLetterTemplate, number: int
    ) -> Exit | SetAside | None:
        """None: it is routed again after a read barrier, or left to `_drop_unread`.

        The letters of a deleted queue wait for no binding: nobody could see them, or give them up.
        """
        may_wait = not (dead_letter.target or self._router.is_deleted()) and self._keeps_letters()
        is_droppable = dead_letter.reason in DROPPABLE_REASONS and not prepared.plan.groups
        is_dropped = is_droppable and self._drops_unroutable()
        if may_wait and not is_dropped and prepared.drop_reason is Exit.UNROUTABLE:
            return _UNTIL_ROUTED
        if number > self._synced_through_seq:
            self._last_unroutable_seq = self._last_number()
        elif prepared.is_dead_end and not self._context.taps.open:
            self._dead_end_seq = number
        else:
            return prepared.drop_reason
        return None

    def _show_to_taps(self, record: QueueRecord, packed: bytes, route: RoutePlan) -> None:
        self._context.taps.observe_records(record.vhost, [(1, packed)], is_routed=bool(route.groups))

    def _is_within_rate(self, batch: DeadLetterBatch, packed: bytes) -> bool:
        return not self._context.throttles.copies.active or self._sender.admit(batch.plan, len(packed))

    def _may_add(self, plan: RoutePlan) -> bool:
        """Without room, each target of a costly plan gets only one run at a time."""
        return not (plan.is_costly and plan.split_bytes) or self._context.memory.has_room(FANOUT)

    def _may_begin(self, batch: DeadLetterBatch, *, after: DeadLetterBatch | None) -> bool:
        """If not, `run` waits for the window of its targets, or the next tick asks the memory guard again."""
        if not self._leave_out_blocked_targets(batch):
            return False
        plan = batch.plan
        if _adds_memory(plan) and not (
            self._context.memory.has_room(FANOUT) or self._has_drained(batch, after) or self._admit()
        ):
            return False
        window = window_of(plan.groups)
        if not plan.groups or self._windows.is_open(window, has_waited=window == self._granted_window):
            return True
        self._awaited_window = window
        return False

    def _leave_out_blocked_targets(self, batch: DeadLetterBatch) -> bool:
        """Those that are away or backlogged, or for which earlier letters wait. False: the letters must stay due now.

        To set a letter aside is quicker than to send it. So a burst would reach the bound, and lose letters, although
        its target takes them as fast as it can, or is about to return.
        """
        waiting, away = self._waiting(), list(filter(self._windows.is_away, batch.route.groups))
        backlogged = self._backlogged(batch.route)
        if waiting is None and not backlogged and not away:
            return True
        blocked: list[tuple[int, Obstacle]] = []
        for record in batch.route.records:
            if waiting is not None and waiting.is_waiting_for(record.uid):
                if self._is_near_bound(waiting) and not self._is_stuck(waiting, record.uid):
                    return False
                blocked.append((record.uid, Obstacle.BACKLOG))
            elif record.group in away:
                blocked.append((record.uid, Obstacle.TARGET_AWAY))
            elif record.uid in backlogged:
                blocked.append((record.uid, Obstacle.BACKLOG))
        if blocked:
            batch.leave_out(tuple(blocked))
        return True

    def _backlogged(self, plan: RoutePlan) -> list[int]:
        """The targets that have no memory for more. A letter from the same group frees as much as it takes."""
        held = self._context.router.held
        return [each.uid for each in held.backlogged_in(plan) if each.group != self._group] if held else []

    def _is_near_bound(self, waiting: WaitingLetters) -> bool:
        """Whether the letters that count for the bound have reached half of it."""
        record = self._router.queue_record()
        keeps_all = record is not None and record.settings.keeps_every_dead_letter
        counts_all = keeps_all or not self._context.node.has_version(self._group, Capability.LETTER_BACKLOGS)
        return waiting.is_at_bound(0.5, NOTHING if counts_all else waiting.undroppable())

    def _is_stuck(self, waiting: WaitingLetters, uid: int) -> bool:
        _, obstacle, since_ms = waiting.targets[uid]
        if obstacle is Obstacle.TARGET_AWAY:
            return self._context.node.cluster_ms() - since_ms >= LONG_AWAY_MS
        return obstacle is Obstacle.TARGET_FULL

    def _has_drained(self, batch: DeadLetterBatch, unsent: DeadLetterBatch | None) -> bool:
        """Empty targets need no room: the outbox may be what holds the memory, and it leaves only through them.

        They get as many letters as can be in flight, even if those take several steps.
        """
        plan, is_empty = batch.plan, self._context.node.is_empty
        if plan.is_costly:
            is_idle = unsent is None and not self._sender.in_flight_bytes
            return is_idle and all(is_empty(each.group, each.uid) for each in plan.records)
        if batch.first >= self._drained_end_seq:
            self._drained, self._drained_end_seq = set(), batch.first + IN_FLIGHT_MAX
        self._drained.update([each.uid for each in plan.records if is_empty(each.group, each.uid)])
        return all(each.uid in self._drained for each in plan.records)

    def _is_full(self, batch: DeadLetterBatch | None) -> bool:
        """Whether the bytes in flight or the work of this step allow no further letter."""
        size_bytes = self._sender.in_flight_bytes + (batch.size_bytes if batch is not None else 0)
        return size_bytes >= IN_FLIGHT_BYTES_MAX or self._work > STEP_WORK_MAX

    def _submit_open_batch(self) -> None:
        batch, self._open_batch = self._open_batch, None
        if batch is not None:
            self._submit(batch, self._low)

    def _submit(self, batch: DeadLetterBatch, low: int) -> None:
        if not self._sender.sent:  # it has given up those that were in flight
            self._in_flight.clear()
        self._in_flight.append(batch)
        self._sender.send(partial(self._send_batch, batch, low), last=batch.last, size_bytes=batch.size_bytes)

    def _send_batch(self, batch: DeadLetterBatch, low: int, task: Task) -> BatchScript:
        with (
            self._windows.in_flight(batch.plan.groups, batch.size_bytes),
            self._context.memory.in_flight(FANOUT.plus(batch.cost_bytes)),
        ):
            answer = yield from self._enqueue(batch, low, task)
        return Outcome.INTERRUPTED if answer is None else self._conclude(batch, answer)

    def _enqueue(self, batch: DeadLetterBatch, low: int, task: Task) -> Generator[None, Any, Answer | None]:
        """None: a target has moved to another shard."""
        priority, ttl_ms, due_ms, bcc, move, was_dead_letter = batch.options
        if not batch.plan.has_quorum_priorities:
            priority %= STATED_ZERO
        options = MessageOptions(
            priority,
            ttl_ms,
            deliver_at_ms=due_ms,
            source_uid=self._uid,
            source_low=low,
            source_seq=batch.first,
            bcc=bcc,
            move=move,
            was_dead_letter=was_dead_letter,
        )
        awaited = enqueue(
            task, batch.plan, batch.packed, options, batch.trace_flags, on_request=self._windows.note_request
        )
        batch.packed, full, missing = [], set(), 0
        refused: list[commands.Range] = []
        for _ in range(awaited):
            reply = yield
            if reply is Rejection.MOVED:
                return None
            if isinstance(reply, Overflowed):
                refused += reply.ranges
                full.update([uid for _, _, uid, _ in reply.refusals])
            elif isinstance(reply, int):
                missing += reply
        return Answer(merge_ranges(refused) if refused else [], full, missing)

    def _conclude(self, batch: DeadLetterBatch, answer: Answer) -> Outcome:
        """Decide what becomes of the letters that have not reached all their targets."""
        if not (answer.refused or answer.missing or batch.blocked.targets):
            return Outcome.ARRIVED
        # A queue that has just been deleted takes nothing. What somebody moves there must not get lost.
        if batch.is_moved and answer.missing:
            return Outcome.REFUSED
        if self._takes_back(batch, answer):
            return Outcome.ARRIVED
        is_kept = batch.is_moved or self._keeps_letters()
        if answer.missing and answer.missing == len(batch.plan.uids) and not batch.blocked.targets:
            waits = is_kept and not (batch.is_droppable and self._drops_unroutable())
            batch.note(batch.first, batch.last, _UNTIL_ROUTED if waits else Exit.UNROUTABLE)
        elif not (answer.refused and is_kept):
            batch.note_refused(
                answer.refused, batch.blocked if batch.blocked.targets else Exit.TARGET_REFUSED
            )
        else:
            batch.note_refused(answer.refused, _until_taken(batch, answer))
        return Outcome.ARRIVED

    def _takes_back(self, batch: DeadLetterBatch, answer: Answer) -> bool:
        """Note that the queue takes back what the target of a move has refused. False: it is no such case."""
        *_, move, _ = batch.options
        if move is None or not answer.refused:
            return False
        batch.note_refused(answer.refused, Exit.TAKEN_BACK)
        if self._router.is_deleted():  # its outbox offers them again
            self._sender.pause(RETRY_MS)
        return True


def _until_taken(batch: DeadLetterBatch, answer: Answer) -> SetAside:
    """A reply names only one of the queues that refuse a letter. So it waits for all, who know its number."""
    sent_to = [
        (each.uid, Obstacle.TARGET_FULL if each.uid in answer.full else Obstacle.BACKLOG)
        for each in batch.plan.records
    ]
    return SetAside((*batch.blocked.targets, *sent_to), is_partial=len(sent_to) < len(batch.plan.uids))
