"""Sends the messages that the node itself makes to a built-in exchange: at most once, and nobody waits for them.

If their queues do not keep up, messages are dropped, and the log says how many.
"""

from collections.abc import Sequence

from node.broker.effects import ALL_REFUSED, Overflowed
from node.broker.exchanges.routable import DecodedMessage
from node.broker.queues import commands
from node.message.properties import BasicProperties
from node.session.flow_control.backpressure import BackPressure
from node.session.interfaces import EventsDropped, Output
from node.session.pending_requests import NoReply, PendingRequests, Runner, Script
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import NoPlanYet, Router

IN_FLIGHT_BYTES_MAX = 8 << 20
"""Messages that are submitted and not stored yet. What can wait does so at half of this; others are dropped at it."""
SHORTAGE_BYTES_MAX = 1 << 20
"""Messages that are sent during an alarm of disk or memory. After that, only urgent ones are."""
REPORT_MS = 10_000
"""Between two lines of the log about dropped messages."""


class BoundedSender:
    """One for each exchange, so that the messages of one do not crowd out those of another.

    Attributes:
        dropped: since the node has started. Its user adds what it drops itself.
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
        self._in_flight_bytes = self._shortage_bytes = 0
        self._report_ms = self._reported = 0
        self.dropped = 0

    @property
    def is_busy(self) -> bool:
        return self._in_flight_bytes >= IN_FLIGHT_BYTES_MAX // 2

    def is_at_quota(self, vhost: str) -> bool:
        return vhost in self._pressure.full_vhosts

    def plan(self, vhost: str, key: str, properties: BasicProperties) -> RoutePlan | None:
        """None: the message must wait, as while one of its queues moves to another shard."""
        router, message = self._router, DecodedMessage(properties, self._node.random_bytes)
        try:
            return router.plan(router.node_plans(vhost), self._exchange, (key,), message, is_current=False)
        except NoPlanYet:
            return None

    def submit(self, plan: RoutePlan, records: Sequence[bytes], *, is_urgent: bool = False) -> None:
        """Submit messages as one command for each group of their plan, or drop them."""
        if not plan.groups:
            return
        size_bytes = sum(map(len, records))
        if not self._admit(size_bytes, is_urgent=is_urgent):
            self.dropped += len(records)
            return
        for group, targets in zip(plan.groups, plan.targets, strict=True):
            self._requests.run(self._enqueue, group, targets, records, size_bytes)

    def _admit(self, size_bytes: int, *, is_urgent: bool) -> bool:
        if self._in_flight_bytes >= IN_FLIGHT_BYTES_MAX:
            return False
        if self._pressure.shortage is None or is_urgent:
            return True
        self._shortage_bytes += size_bytes
        return self._shortage_bytes <= SHORTAGE_BYTES_MAX

    def _enqueue(
        self, runner: Runner, group: int, targets: bytes, records: Sequence[bytes], size_bytes: int
    ) -> Script:
        count = len(records)
        self._in_flight_bytes += size_bytes
        self._node.submit(group, commands.enqueue(runner.request(group), targets, count, records))
        try:
            reply = yield
        except NoReply:
            reply = ALL_REFUSED
        if isinstance(reply, Overflowed):
            self.dropped += sum([min(last + 1, count) - first for first, last in reply.ranges])
        self._in_flight_bytes -= size_bytes

    def tick(self) -> None:
        """Report dropped messages."""
        if self._pressure.shortage is None:
            self._shortage_bytes = 0
        if self.dropped > self._reported and self._node.now_ms() >= self._report_ms:
            self._outputs.append(EventsDropped(self.dropped - self._reported, self._exchange))
            self._reported, self._report_ms = self.dropped, self._node.now_ms() + REPORT_MS
