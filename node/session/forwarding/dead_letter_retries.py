"""Takes up the dead letters that were set aside, as soon as they can go. The leader of their queue's group does this.

While they cannot, the work does not depend on how many wait. A target is offered only its first letter, and after a
change of the routes only one letter of each route is tried.
"""

# ruff: noqa: ARG002 - the overrides of a forwarder need few of its arguments

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final, NamedTuple

from cluster.interfaces import LostEntry, RepairPending
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands.waiting_letters import release, retried
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.waiting_letters import NO_TARGET, Obstacle, WaitingLetters
from node.message.records import Record, read_record
from node.session.context import SessionContext
from node.session.forwarding import dead_lettering
from node.session.forwarding.dead_letter_routing import (
    Arrival,
    DeadLetterRouter,
    DeadLetterTemplate,
    TemplateCache,
    can_never_take,
)
from node.session.forwarding.dead_lettering import Answer, DeadLetterBatch, DeadLetterForwarder, Outbox
from node.session.forwarding.outbox_sender import OutboxSender, Outcome
from node.session.interfaces import NodeInterface
from node.session.pending_requests import Script, Task
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import NoPlanYet

REFUSED_MS_MIN: Final = 50
REFUSED_MS_MAX = 5_000
"""The pause after a refusal. It doubles while the target takes nothing."""
SAMPLES_MAX = 64
"""Of a queue's letters without a route, so many with different routes are kept to be tried."""
SAMPLE_BYTES_MAX: Final = 4_096
"""A letter with longer properties is not kept."""
SCAN_LETTERS_MAX = 128
"""Letters without a route that are read in one tick."""


def changes_of(context: SessionContext) -> int:
    """It grows whenever a letter may have got a route. A new queue does not change the version of the routes."""
    metadata = context.node.metadata
    return metadata.revision + metadata.routes_version + context.topics.version


class _Progress:
    """Reports how far a target has come, and sizes the next attempt. It is apart to avoid a reference cycle.

    Attributes:
        window: how many letters may be in flight. It begins with one, and doubles while the target takes them.
        has_advanced: since the last refusal.
    """

    def __init__(self, node: NodeInterface, group: int, uid: int, target: int) -> None:
        self._submit = partial(node.submit, group)
        self._retried = partial(retried, uid, target)
        self.window = 1
        self.has_advanced = False

    def arrived(self, in_flight: deque[DeadLetterBatch], last: int) -> None:
        parts: commands.Parts = ()
        while in_flight and in_flight[0].last <= last:
            batch = in_flight.popleft()
            self.window = min(self.window + batch.last - batch.first + 1, dead_lettering.IN_FLIGHT_MAX)
            for first, end, fate in batch.fates:
                assert isinstance(fate, Exit), "they are set aside already"
                parts += self._retried(first - 1, Exit.FORWARDED, Obstacle.BACKLOG)
                parts += self._retried(end, fate, Obstacle.BACKLOG)
        self.has_advanced = True
        self._submit(parts + self._retried(last, Exit.FORWARDED, Obstacle.BACKLOG))

    def stopped(self, obstacle: Obstacle, last: int = 0) -> None:
        self._submit(self._retried(last, Exit.FORWARDED, obstacle))


class TargetRetries(DeadLetterForwarder):
    """Forwards the letters that wait for one target, in their order and under their numbers."""

    def aim_at(self, target: int) -> TargetRetries:
        """Call this before it runs."""
        self._target = target
        self._progress = _Progress(self._context.node, self._group, self._uid, target)
        report = partial(self._progress.arrived, self._in_flight)
        self._sender = OutboxSender(self._context, report, REFUSED_MS_MIN)
        self._plan: RoutePlan | None = None
        return self

    def forward(self, outbox: Outbox) -> None:
        node, waiting = self._context.node, self._waiting()
        if waiting is None or self._target not in waiting.targets:
            return
        record = node.metadata.topology.queue_by_uid(self._target)
        if record is not None and not self._windows.is_away(record.group):
            self._plan = None
            super().forward(outbox)
            return
        if record is None and self._target <= node.metadata.revision:
            node.submit(self._group, release(self._uid, self._target))
        elif record is not None and waiting.targets[self._target].obstacle is not Obstacle.TARGET_AWAY:
            self._progress.stopped(Obstacle.TARGET_AWAY)
        self._sender.pause(dead_lettering.RETRY_MS)

    def _in_flight_max(self) -> int:
        return self._progress.window

    def _route(
        self, record: QueueRecord, dead_letter: DeadLetter, prepared: DeadLetterTemplate, body_bytes: int
    ) -> RoutePlan:
        if self._plan is None:
            target = self._context.node.metadata.topology.queue_by_uid(self._target)
            assert target is not None, "`forward` has looked"
            self._plan = self._router.plan_to(target)
        return self._plan

    def _leave_out_blocked_targets(self, batch: DeadLetterBatch) -> bool:
        return not self._backlogged(batch.route)

    def _show_to_taps(self, record: QueueRecord, packed: bytes, route: RoutePlan) -> None:
        """They have seen it when it was routed."""

    def _conclude(self, batch: DeadLetterBatch, answer: Answer) -> Outcome:
        if answer.missing:  # the metadata will soon say that it is deleted
            self._sender.pause_ms = dead_lettering.RETRY_MS
            return Outcome.REFUSED
        if self._takes_back(batch, answer):
            return Outcome.ARRIVED
        if answer.refused and (batch.is_moved or self._keeps_letters()):
            if self._in_flight and self._in_flight[0] is batch:
                self._back_off(batch, taken=answer.refused[0][0])
            return Outcome.REFUSED
        batch.note_refused(answer.refused, Exit.TARGET_REFUSED)
        return Outcome.ARRIVED

    def _back_off(self, batch: DeadLetterBatch, *, taken: int) -> None:
        """The target has refused the letter behind the first `taken` of a batch. Only news is reported."""
        progress, sender, waiting = self._progress, self._sender, self._waiting()
        known = waiting.targets.get(self._target) if waiting is not None else None
        has_advanced = progress.has_advanced or taken > 0
        if has_advanced or known is None or known.obstacle is not Obstacle.TARGET_FULL:
            progress.stopped(Obstacle.TARGET_FULL, batch.first + taken - 1)
        sender.pause_ms = REFUSED_MS_MIN if has_advanced else min(2 * sender.pause_ms, REFUSED_MS_MAX)
        progress.window, progress.has_advanced = 1, False


class _Sample(NamedTuple):
    """A letter without its body, which stands for all with the same route."""

    dead_letter: DeadLetter
    message: Record
    arrival: Arrival
    body_bytes: int


class RouteWatch:
    """Releases a queue's letters without a route, when one of them has got one. The others are then set aside again.

    It reads each letter once, and keeps a sample of each route. If there are too many routes, it reads the letters
    again after a change, at a fixed pace.
    """

    def __init__(
        self, context: SessionContext, group: int, uid: int, waiting: Callable[[], WaitingLetters | None]
    ) -> None:
        self._context = context
        self._group = group
        self._uid = uid
        self._waiting = waiting
        self._router = DeadLetterRouter(context, uid, TemplateCache())
        self._samples: dict[tuple[str | bytes, ...], _Sample] = {}
        self._lacks_samples = False
        self._read_through = 0
        self._routed = 0  # letters that it has not paid for
        self._tried_version = self._read_version = changes_of(context)

    def run(self, task: Task, pay: Callable[[int], Script], await_change: Callable[[], Script]) -> Script:
        """It ends when it has released them. `pay` gets a number of letters that it has routed."""
        sync = self._context.metadata_sync
        while True:
            if not sync.need():
                yield from sync.await_current(task)
            version = changes_of(self._context)
            try:
                can_go, is_through = self._look()
            except NoPlanYet, RepairPending:
                can_go = is_through = False
            if can_go:
                self._context.node.submit(self._group, release(self._uid, NO_TARGET))
                yield from task.ask(self._group, commands.sync_point)
                # A target that its shard has ended may still be in the metadata, and the letters come back.
                yield from task.next_tick()
                return
            routed, self._routed = self._routed, 0
            yield from pay(routed)
            if is_through and version == changes_of(self._context):
                yield from await_change()
            else:
                yield from task.next_tick()

    def _look(self) -> tuple[bool, bool]:
        """Returns whether some letter can go, and whether all have been tried with the present routes."""
        record, waiting = self._router.queue_record(), self._waiting()
        if record is None or waiting is None or not record.settings.dead_letters:
            return record is not None and self._router.is_deleted(), True
        if self._router.is_deleted() or not record.settings.keeps_dead_letters:
            return True, True
        if (version := changes_of(self._context)) != self._tried_version:
            if self._try_samples(record):
                return True, True
            self._tried_version = version
        if self._read_on(record, waiting):
            return True, True
        if any(waiting.lines[key].last_number > self._read_through for key in waiting.keys_of(NO_TARGET)):
            return False, False
        if self._lacks_samples and self._read_version != version:
            self._read_through, self._read_version, self._lacks_samples = 0, version, False
            return False, False
        return False, True

    def _try_samples(self, record: QueueRecord) -> bool:
        for known_key, sample in list(self._samples.items()):
            can_go, route_key = self._can_go(record, sample)
            if can_go:
                return True
            if route_key != known_key:  # as when an exchange now looks at the headers
                del self._samples[known_key]
                self._lacks_samples = True
        return False

    def _read_on(self, record: QueueRecord, waiting: WaitingLetters) -> bool:
        """Try the next letters. Returns whether one can go, or is unreadable."""
        tried = 0
        for first, dead_letter in waiting.letters_for(NO_TARGET, self._read_through):
            index, command_offset, first_record, count = dead_letter.run[:4]
            wanted = min(count, SCAN_LETTERS_MAX - tried)
            try:
                data = self._context.node.entry_data(self._group, index)
            except LostEntry:
                return True
            found = commands.find(data, command_offset, first_record, wanted)
            if not found.data:
                return True
            offset, arrival = found.offset, Arrival.of_command(found.data, found.command_offset)
            for number in range(first, first + found.messages):
                start, (message, offset) = offset, read_record(found.data, offset)
                sample = _Sample(dead_letter, message._replace(body=b""), arrival, len(message.body))
                if self._try_and_keep(record, sample, head_bytes=offset - start - sample.body_bytes):
                    return True
                self._read_through, tried = number, tried + 1
            if found.messages < count or tried >= SCAN_LETTERS_MAX:
                break
        return False

    def _try_and_keep(self, record: QueueRecord, sample: _Sample, *, head_bytes: int) -> bool:
        """Of the letters with one route, the smallest is the first that a queue can take."""
        can_go, route_key = self._can_go(record, sample)
        known = self._samples.get(route_key)
        if head_bytes > SAMPLE_BYTES_MAX or (known is None and len(self._samples) >= SAMPLES_MAX):
            self._lacks_samples = True
        elif known is None or sample.body_bytes < known.body_bytes:
            self._samples[route_key] = sample
        return can_go

    def _can_go(self, record: QueueRecord, sample: _Sample) -> tuple[bool, tuple[str | bytes, ...]]:
        """Also returns its `route_key`. A letter that has become a cycle can go too, to be dropped."""
        self._routed += 1
        template = self._router.make_template(record, sample.dead_letter, sample.message, sample.arrival)
        if template.plan.groups:
            return not can_never_take(template.plan, sample.body_bytes), template.route_key
        return template.drop_reason is Exit.CYCLE, template.route_key
