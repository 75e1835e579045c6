"""Sends the messages of a numbered outbox to other groups, exactly once. The leader of the outbox's group does this.

An outbox is replicated state, and numbers its messages. Each message travels with its source, its number and the
lowest number that the outbox still has for its targets. A target takes a number once (`SequenceWindow`), and forgets it
only below that number, never by age. So a new leader sends again all that the outbox has, and a deposed one may finish
what it has begun, however late.

Invariant: a number is reported as arrived only when all targets have answered for it and for all numbers before it.
"""

from collections import deque
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any

from node.broker.queues import commands
from node.session.context import SessionContext
from node.session.pending_requests import NoReply, Script, Task
from node.session.publishing.route_cache import RoutePlan


class Outcome(Enum):
    """How a batch has ended. Unless it has arrived, all that is in flight is sent again."""

    ARRIVED = auto()
    REFUSED = auto()  # again after a pause, once the batches before it have ended
    INTERRUPTED = auto()  # again at once


BatchScript = Generator[None, Any, Outcome]
"""Brings one batch to its targets. If it lets a `NoReply` pass, the batch is interrupted."""


def enqueue(
    task: Task,
    plan: RoutePlan,
    packed: Sequence[bytes],
    options: commands.MessageOptions,
    trace_flags: commands.TraceFlags | None = None,
    *,
    on_request: Callable[[int, int], None] | None = None,
) -> int:
    """Submit messages whose `options` have their source, first number and `low`. Returns how many replies will come.

    `on_request` gets the group and the id of each request.
    """
    node = task.requests.node
    for group, targets in zip(plan.groups, plan.targets, strict=True):
        request_id = task.request(group)
        if on_request is not None:
            on_request(group, request_id)
        parts = commands.enqueue_with(request_id, targets, len(packed), packed, options)
        node.submit(group, commands.trace(trace_flags) + parts if trace_flags else parts)
    return len(plan.groups)


@dataclass(slots=True)
class _Batch:
    last: int
    size_bytes: int
    outcome: Outcome | None = None


class OutboxSender:
    """The batches of one outbox that are in flight. Its user reads the outbox, routes, and bounds the batches.

    Args:
        report: gets the number up to which all has arrived, and submits the command that removes that from the outbox.
        pause_ms: after a refusal.

    Attributes:
        sent: the newest number that was sent. 0: begin with the first that the outbox has.
    """

    def __init__(self, context: SessionContext, report: Callable[[int], None], pause_ms: int) -> None:
        self._context = context
        self._report_arrived = report
        self.pause_ms = pause_ms
        self._resume_ms = 0
        self._has_failed = self._was_rate_limited = False
        self._in_flight: deque[_Batch] = deque()
        self.in_flight_bytes = self.sent = 0

    def pause_left_ms(self) -> int:
        """For how much longer nothing may be sent. Call this before each reading of the outbox."""
        if self._has_failed:  # not at once, or a reading that is under way would go on behind the gap
            self._has_failed = False
            self.restart()
            self.pause()
        return self._resume_ms and max(self._resume_ms - self._context.node.now_ms(), 0)

    def pause(self, time_ms: int = 0) -> None:
        """By default, for `pause_ms`."""
        self._resume_ms = self._context.node.now_ms() + (time_ms or self.pause_ms)

    def admit(self, plan: RoutePlan, size_bytes: int) -> bool:
        """Count a message against the limits of copies. False: it must not be sent before the end of a pause."""
        copies, now_ms = self._context.throttles.copies, self._context.node.now_ms()
        if wait_ms := copies.take(plan, 0, now_ms) if not self._was_rate_limited else 0:
            self._resume_ms = max(self._resume_ms, now_ms + wait_ms)
        else:
            copies.take(plan, size_bytes, now_ms)
        self._was_rate_limited = wait_ms > 0  # the next one passes, or clients could starve it
        return not wait_ms

    def restart(self) -> None:
        """Give up the batches in flight. Their replies no longer matter."""
        for batch in self._in_flight:
            batch.outcome = Outcome.INTERRUPTED
        self._in_flight.clear()
        self.in_flight_bytes = self.sent = 0

    def send(self, script: Callable[[Task], BatchScript], *, last: int, size_bytes: int = 0) -> None:
        """Start the batch that has the numbers after `sent`, up to `last`."""
        batch = _Batch(last, size_bytes)
        self._in_flight.append(batch)
        self.in_flight_bytes += size_bytes
        self.sent = last
        self._context.requests.run(self._run, batch, script)

    def _run(self, task: Task, batch: _Batch, script: Callable[[Task], BatchScript]) -> Script:
        try:
            self._end_batch(batch, (yield from script(task)))
        except NoReply:
            self._end_batch(batch, Outcome.INTERRUPTED)
        except Exception:
            self._has_failed = True
            raise

    def _end_batch(self, batch: _Batch, outcome: Outcome) -> None:
        if batch.outcome is not None:  # it was given up
            return
        batch.outcome = outcome
        if outcome is Outcome.INTERRUPTED:
            self.restart()
            return
        last = 0
        while self._in_flight and self._in_flight[0].outcome is Outcome.ARRIVED:
            batch = self._in_flight.popleft()
            last = batch.last
            self.in_flight_bytes -= batch.size_bytes
        if self._in_flight and self._in_flight[0].outcome is Outcome.REFUSED:
            self.restart()
            self.pause()
        if last:
            self._report_arrived(last)
