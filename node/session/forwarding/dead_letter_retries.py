"""Takes up the dead letters that wait for a target, as soon as it has room. The leader of their group does this.

Until then, the work does not depend on how many wait: the target is offered only its first letter.
"""

# ruff: noqa: ARG002 - the overrides of a forwarder need few of its arguments

from collections import deque
from functools import partial
from typing import Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.commands.waiting_letters import release, retried
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import DeadLetter
from node.broker.queues.state.waiting_letters import Obstacle
from node.session.forwarding import dead_lettering
from node.session.forwarding.dead_letter_routing import (
    DeadLetterTemplate,
)
from node.session.forwarding.dead_lettering import Answer, DeadLetterBatch, DeadLetterForwarder, Outbox
from node.session.forwarding.outbox_sender import OutboxSender, Outcome
from node.session.interfaces import NodeInterface
from node.session.publishing.route_cache import RoutePlan

REFUSED_MS_MIN: Final = 50
REFUSED_MS_MAX = 5_000
"""The pause after a refusal. It doubles while the target takes nothing."""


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
