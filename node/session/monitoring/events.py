"""Publishes the events of this node to `amq.rabbitmq.event`.

Each event has one node that publishes it: the node of the client, of the alarm, or of the command that has changed
the metadata. What ends with a lost node is published by the leader of the metadata. An event is published at most once,
and nobody waits for it. If the queues do not keep up, events are dropped, and the log says how many.
"""

from collections import deque
from collections.abc import Iterator
from typing import NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.events import ACTOR, EVENT_EXCHANGE, EVENT_VHOST, INTERNAL_USER, Event, event_properties
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.effects import RowsChanged
from node.broker.metadata.events import events_of
from node.broker.queues import commands
from node.message.records import pack_record
from node.session.flow_control.backpressure import BackPressure
from node.session.interfaces import EventsDropped, NodeInterface, Output
from node.session.pending_requests import NoReply, PendingRequests, Runner, Script, Waiter
from node.session.publishing.route_cache import PlanCache
from node.session.topology.metadata_sync import MetadataSync
from node.session.topology.moving_queues import MovingQueues
from node.session.topology.queue_creation import QueueCreator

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
"""Events that wait because one of their queues moves to another shard. Further ones are dropped."""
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

    def __init__(  # noqa: PLR0917 - its collaborators
        self,
        node: NodeInterface,
        requests: PendingRequests,
        queue_creator: QueueCreator,
        metadata_sync: MetadataSync,
        pressure: BackPressure,
        outputs: list[Output],
        moves: MovingQueues,
    ) -> None:
        self._node = node
        self._requests = requests
        self._queue_creator = queue_creator
        self._metadata_sync = metadata_sync
        self._pressure = pressure
        self._outputs = outputs
        self._moves = moves
        self._held: list[tuple[Event, int]] = []  # with their times
        self._held_for: list[int] = []  # the queues of the first of them
        self._plans = PlanCache()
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
        node = self._node
        time_ms = node.now_ms() if time_ms is None else time_ms
        properties = event_properties(event, time_ms)
        queues = node.metadata.topology.route(
            EVENT_VHOST, EVENT_EXCHANGE, event.routing_key, DecodedMessage(properties, node.random_bytes)
        )
        if not queues:
            return
        if self._held or self._moves.is_any_moving(record.uid for record in queues):
            if not self._held:
                self._held_for = [record.uid for record in queues]
            if len(self._held) < HELD_MAX:
                self._held.append((event, time_ms))
            else:
                self.dropped += 1
            return
        packed = pack_record(EVENT_EXCHANGE, event.routing_key, properties, b"")
        if not self._admit(event, len(packed)):
            self.dropped += 1
            return
        for record in queues:
            self._queue_creator.ensure(record)
        self._plans.known(node.metadata.routes_version)
        plan = self._plans.to(queues)
        for group, targets in zip(plan.groups, plan.targets, strict=True):
            self._requests.run(self._enqueue, group, targets, packed)

    def _enqueue(self, runner: Runner, group: int, targets: bytes, packed: bytes) -> Script:
        self.in_flight_bytes += len(packed)
        self._node.submit(group, commands.enqueue(runner.request(group), targets, 1, (packed,)))
        try:
            yield
        except NoReply:
            self.dropped += 1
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
        if self._held and not self._moves.is_any_moving(self._held_for):
            held, self._held = self._held, []
            for event, time_ms in held:
                self.publish(event, time_ms)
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

    def _admit(self, event: Event, size_bytes: int) -> bool:
        if self.in_flight_bytes >= IN_FLIGHT_BYTES_MAX:
            return False
        if self._pressure.shortage is None or event.routing_key.startswith("alarm."):
            return True
        self._shortage_bytes += size_bytes
        return self._shortage_bytes <= SHORTAGE_BYTES_MAX


def _actor(waiter: Waiter | None) -> str:
    if isinstance(waiter, Runner) and waiter.session is None:
        return waiter.user
    return INTERNAL_USER if waiter is None or waiter.session is None else waiter.session.user
