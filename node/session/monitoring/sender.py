"""Sends the messages that the node itself makes to a built-in exchange: at most once, and nobody waits for them.

If their queues do not keep up, messages are dropped, and the log says how many.
"""

from collections.abc import Generator, Sequence
from typing import Any

from node.broker.effects import ALL_REFUSED, Overflowed
from node.broker.exchanges.routable import DecodedMessage
from node.broker.queues import commands
from node.limits import NEVER_MS
from node.message.properties import BasicProperties
from node.session.flow_control.backpressure import BackPressure
from node.session.interfaces import EventsDropped, Output
from node.session.pending_requests import PendingRequests, Script, Signal, Task
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import QueueMoving, Router

IN_FLIGHT_BYTES_MAX = 8 << 20
"""Messages that are submitted and not stored yet. What can wait does so at half of this; others are dropped at it."""
ALARM_SENT_BYTES_MAX = 1 << 20
"""Messages that are sent during an alarm of disk or memory. After that, only urgent ones are."""
DROP_LOG_INTERVAL_MS = 10_000
"""Between two lines of the log about dropped messages."""


class BoundedSender:
    """One for each exchange, so that the messages of one do not crowd out those of another.

    Attributes:
        dropped: since the node has started.
        alarm_sent_bytes: sent since the present alarm of disk or memory has begun.
    """

    def __init__(
        self,
        exchange: str,
        router: Router,
        requests: PendingRequests,
        pressure: BackPressure,
        outputs: list[Output],
    ) -> None:
        self._exchange = exchange
        self._node = router.node
        self._router = router
        self._requests = requests
        self._pressure = pressure
        self._outputs = outputs
        self._stored_signal = Signal()
        self._in_flight_bytes = self._next_report_ms = self._reported_drops = self.dropped = (
            self.alarm_sent_bytes
        ) = 0
        self.timer_due_ms = NEVER_MS

    @property
    def is_busy(self) -> bool:
        return self._in_flight_bytes >= IN_FLIGHT_BYTES_MAX // 2

    def is_at_quota(self, vhost: str) -> bool:
        return vhost in self._pressure.full_vhosts

    def await_capacity(self, task: Task) -> Script:
        """Wait until the next portion may be sent."""
        yield from task.next_tick()
        while self.is_busy:
            yield from task.wait(self._stored_signal)

    def plan(self, vhost: str, key: str, properties: BasicProperties) -> RoutePlan:
        """Raises NoPlanYet."""
        router, message = self._router, DecodedMessage(properties, self._node.random_bytes)
        return router.plan(router.node_plans(vhost), self._exchange, (key,), message)

    def await_plan(
        self, task: Task, vhost: str, key: str, properties: BasicProperties
    ) -> Generator[None, Any, RoutePlan]:
        while True:
            try:
                return self.plan(vhost, key, properties)
            except QueueMoving:
                yield from task.wait(self._router.moves.ended)

    def submit(self, plan: RoutePlan, records: Sequence[bytes], *, is_urgent: bool = False) -> None:
        """Submit messages as one command for each group of their plan, or drop them."""
        if self._router.held and (backlogged := self._router.held.backlogged_in(plan)):
            self.drop(len(records))
            plan = plan.without(frozenset([each.uid for each in backlogged]))
        if not plan.groups:
            return
        size_bytes = sum(map(len, records))
        cost_bytes = plan.cost_bytes(len(records)) if plan.is_costly else 0
        if not self._admit(size_bytes + cost_bytes, is_urgent=is_urgent):
            self.drop(len(records))
            return
        for group, targets in zip(plan.groups, plan.targets, strict=True):
            self._requests.run(self._enqueue, group, targets, records, size_bytes)

    def _admit(self, size_bytes: int, *, is_urgent: bool) -> bool:
        if self._in_flight_bytes >= IN_FLIGHT_BYTES_MAX:
            return False
        if self._pressure.shortage is None or is_urgent:
            return True
        self.alarm_sent_bytes += size_bytes
        return self.alarm_sent_bytes <= ALARM_SENT_BYTES_MAX

    def _enqueue(
        self, task: Task, group: int, targets: bytes, records: Sequence[bytes], size_bytes: int
    ) -> Script:
        self._in_flight_bytes += size_bytes
        try:
            reply = yield from task.ask(group, commands.enqueue, targets, len(records), records)
        except Exception:
            self._on_reply(ALL_REFUSED, len(records), size_bytes)
            raise
        self._on_reply(reply, len(records), size_bytes)

    def _on_reply(self, reply: object, count: int, size_bytes: int) -> None:
        self._in_flight_bytes -= size_bytes
        if isinstance(reply, Overflowed):
            self.drop(sum([min(last + 1, count) - first for first, last in reply.ranges]))
        self._stored_signal.fire()

    def drop(self, count: int) -> None:
        """Count messages that are lost, and report them soon."""
        self.dropped += count
        self._requests.timers.at(self._next_report_ms, self)

    def on_timer(self, now_ms: int) -> None:
        self._outputs.append(EventsDropped(self.dropped - self._reported_drops, self._exchange))
        self._reported_drops, self._next_report_ms = self.dropped, now_ms + DROP_LOG_INTERVAL_MS
