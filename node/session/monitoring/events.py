"""Publishes the events of this node to `amq.rabbitmq.event`.

Each event has one node that publishes it: the node of the client, of the alarm, or of the command that has changed
the metadata. What ends with a lost node is published by the leader of the metadata. An event is published at most once,
and nobody waits for it. If the queues do not keep up, events are dropped, and the log says how many.
"""

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.effects import ALL_REFUSED, Overflowed
from node.broker.events import ACTOR, EVENT_EXCHANGE, EVENT_VHOST, INTERNAL_USER, Event, event_properties
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.effects import RowsChanged
from node.broker.metadata.events import events_of
from node.broker.queues import commands
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.session.flow_control.backpressure import BackPressure
from node.session.interfaces import EventsDropped, Output
from node.session.pending_requests import NoReply, PendingRequests, Runner, Script, Waiter
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import NoPlanYet, Router
from node.session.topology.metadata_sync import MetadataSync

IN_FLIGHT_BYTES_MAX = 8 << 20
"""Events that are submitted and not stored yet. Changes of the metadata wait at half of this; other events
are dropped at the limit.
"""
SHORTAGE_BYTES_MAX = 1 << 20
"""Events that are published during an alarm of disk or memory. After that, only those about alarms are."""
BACKLOG_ROWS_MAX = 200_000
"""While so many changed rows wait to become events, further changes are dropped."""
STEPS_MAX = 500
"""Events that are made from changed rows between two ticks. One command can delete very many queues."""
HELD_MAX = 10_000
"""Events that wait for a plan, as while one of their queues moves to another shard. Further ones are dropped."""
REPORT_MS = 10_000
"""Between two lines of the log about dropped events."""


class _Change(NamedTuple):
    """One command's changes of the metadata, with the events that are not published yet."""

    events: Iterator[Event | None]
    actor: str
    time_ms: int
    row_count: int


class EventPublisher:
    """Routes events and submits them to their queues, within the limits above."""

    def __init__(
        self,
        router: Router,
        requests: PendingRequests,
        metadata_sync: MetadataSync,
        pressure: BackPressure,
        outputs: list[Output],
    ) -> None:
        self._node = router.node
        self._router = router
        self._requests = requests
        self._metadata_sync = metadata_sync
        self._pressure = pressure
        self._outputs = outputs
        self._held: deque[tuple[str, BasicProperties]] = deque()  # with their routing keys
        self._backlog: deque[_Change] = deque()
        self._backlog_rows = 0
        self._steps_left = STEPS_MAX
        self._shortage_bytes = 0
        self._alarms = {"disk": False, "memory": False}
        self._report_ms = 0
        self.in_flight_bytes = 0
        self.dropped = 0  # since the last line of the log

    def publish(self, event: Event, time_ms: int | None = None) -> None:
        """Route an event and submit it to its queues. `time_ms` is when it happened; None: now."""
        key = event.routing_key
        properties = event_properties(event, self._node.now_ms() if time_ms is None else time_ms)
        plan = self._plan(key, properties)
        if plan is not None and not (self._held and plan.groups):
            self._submit(plan, key, properties)
        elif len(self._held) < HELD_MAX:
            self._held.append((key, properties))
        else:
            self.dropped += 1

    def _plan(self, key: str, properties: BasicProperties) -> RoutePlan | None:
        """None: the event must wait."""
        router, message = self._router, DecodedMessage(properties, self._node.random_bytes)
        try:
            return router.plan(
                router.node_plans(EVENT_VHOST), EVENT_EXCHANGE, (key,), message, is_current=False
            )
        except NoPlanYet:
            return None

    def _submit(self, plan: RoutePlan, key: str, properties: BasicProperties) -> None:
        if plan.groups:
            packed = pack_record(EVENT_EXCHANGE, key, properties, b"")
            if not self._admit(key, len(packed)):
                self.dropped += 1
                return
            for group, targets in zip(plan.groups, plan.targets, strict=True):
                self._requests.run(self._enqueue, group, targets, packed)

    def _enqueue(self, runner: Runner, group: int, targets: bytes, packed: bytes) -> Script:
        self.in_flight_bytes += len(packed)
        self._node.submit(group, commands.enqueue(runner.request(group), targets, 1, (packed,)))
        try:
            reply = yield
        except NoReply:
            reply = ALL_REFUSED
        self.dropped += isinstance(reply, Overflowed) and bool(reply.ranges)
        self.in_flight_bytes -= len(packed)

    def on_rows_changed(self, changed: RowsChanged) -> None:
        """Publish the events of a command, as far as the bounds allow now. Its request must still be open."""
        node = self._node
        if changed.is_everywhere and not node.leads(METADATA_GROUP):
            return
        if self._backlog_rows >= BACKLOG_ROWS_MAX:
            self.dropped += len(changed.rows)
            return
        events = events_of(changed.rows, node.metadata, node.node_name)
        actor = _actor(self._requests.waiter(changed.request_id))
        self._backlog.append(_Change(events, actor, changed.time_ms, len(changed.rows)))
        self._backlog_rows += len(changed.rows)
        self._drain()

    def set_alarms(self, *, disk: bool, memory: bool) -> None:
        """Record which alarms this node has now, and publish what has changed."""
        for source, is_set in (("disk", disk), ("memory", memory)):
            if is_set != self._alarms[source]:
                self._alarms[source] = is_set
                headers = {"node": self._node.node_name, "source": source}
                self._requests.run(
                    self._publish_when_current, Event("alarm.set" if is_set else "alarm.cleared", headers)
                )

    def _publish_when_current(self, runner: Runner, event: Event) -> Script:
        """A node without clients may not know of the newest bindings, or of deleted queues."""
        if self._node.metadata.topology.has_event_bindings:
            time_ms = self._node.now_ms()
            yield from self._metadata_sync.await_current(runner)
            self.publish(event, time_ms)

    def tick(self) -> None:
        """Continue with the backlog, and report dropped events."""
        while self._held and (plan := self._plan(*self._held[0])) is not None:
            self._submit(plan, *self._held.popleft())
        self._steps_left = STEPS_MAX
        self._drain()
        if self._pressure.shortage is None:
            self._shortage_bytes = 0
        if self.dropped and self._node.now_ms() >= self._report_ms:
            self._outputs.append(EventsDropped(self.dropped))
            self.dropped, self._report_ms = 0, self._node.now_ms() + REPORT_MS

    def _drain(self) -> None:
        while self._backlog and not self._is_busy():
            change = self._backlog[0]
            for event in change.events if self._node.metadata.topology.has_event_bindings else ():
                self._steps_left -= 1
                if event is not None:
                    self.publish(
                        event._replace(headers={**event.headers, ACTOR: change.actor}), change.time_ms
                    )
                if self._is_busy():
                    return
            self._backlog.popleft()
            self._backlog_rows -= change.row_count

    def _is_busy(self) -> bool:
        return bool(self._held) or self._steps_left <= 0 or self.in_flight_bytes >= IN_FLIGHT_BYTES_MAX // 2

    def _admit(self, key: str, size_bytes: int) -> bool:
        if self.in_flight_bytes >= IN_FLIGHT_BYTES_MAX:
            return False
        if self._pressure.shortage is None or key.startswith("alarm."):
            return True
        self._shortage_bytes += size_bytes
        return self._shortage_bytes <= SHORTAGE_BYTES_MAX


def _actor(waiter: Waiter | None) -> str:
    if isinstance(waiter, Runner) and waiter.session is None:
        return waiter.user
    return INTERNAL_USER if waiter is None or waiter.session is None else waiter.session.user
