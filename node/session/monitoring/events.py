"""Publishes the events of this node to `amq.rabbitmq.event`.

Each event has one node that publishes it: the node of the client, of the alarm, or of the command that has changed
the metadata. What ends with a lost node is published by the leader of the metadata. An event is published at most once,
and nobody waits for it. If the queues do not keep up, events are dropped, and the log says how many.
"""

from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from cluster.types import METADATA_GROUP
from node.broker.events import (
    ACTOR_HEADER,
    EVENT_EXCHANGE,
    EVENT_VHOST,
    INTERNAL_USER,
    Event,
    event_properties,
)
from node.broker.metadata.effects import RowsChanged
from node.broker.metadata.events import events_of
from node.message.properties import BasicProperties
from node.message.records import pack_record
from node.session.monitoring.sender import BoundedSender
from node.session.pending_requests import PendingRequests, Script, Task, Waiter
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import NoPlanYet
from node.session.topology.metadata_sync import MetadataSync
from node.session.worker import Worker

BACKLOG_ROWS_MAX = 200_000
"""While so many changed rows wait to become events, further changes are dropped."""
EVENTS_PER_TICK_MAX = 500
"""Events that are made from changed rows between two ticks. One command can delete very many queues."""
HELD_EVENTS_MAX = 10_000
"""Events that wait for a plan, as while one of their queues moves to another shard. Further ones are dropped."""


class _Change(NamedTuple):
    """One command's changes of the metadata, with the events that are not published yet."""

    events: Iterator[Event | None]
    actor: str
    time_ms: int
    row_count: int


class EventPublisher:
    """Routes events and submits them to their queues, within the limits above and those of its sender."""

    def __init__(self, sender: BoundedSender, requests: PendingRequests, metadata_sync: MetadataSync) -> None:
        self._node = requests.node
        self.sender = sender
        self._worker = Worker(requests)
        self._requests = requests
        self._metadata_sync = metadata_sync
        self._held_events: deque[tuple[str, BasicProperties]] = deque()  # with their routing keys
        self._backlog: deque[_Change] = deque()
        self._backlog_rows = 0
        self._tick_events_left = EVENTS_PER_TICK_MAX
        self._alarms = {"disk": False, "memory": False}

    def publish(self, event: Event, time_ms: int | None = None) -> None:
        """Route an event and submit it to its queues. `time_ms` is when it happened; None: now."""
        key = event.routing_key
        properties = event_properties(event, self._node.now_ms() if time_ms is None else time_ms)
        with suppress(NoPlanYet):
            plan = self.sender.plan(EVENT_VHOST, key, properties)
            if not (self._held_events and plan.groups):
                self._submit(plan, key, properties)
                return
        if len(self._held_events) < HELD_EVENTS_MAX:
            self._held_events.append((key, properties))
            self._worker.run(self._catch_up)
        else:
            self.sender.drop(1)

    def _submit(self, plan: RoutePlan, key: str, properties: BasicProperties) -> None:
        if plan.groups:
            packed = pack_record(EVENT_EXCHANGE, key, properties, b"")
            self.sender.submit(plan, [packed], is_urgent=key.startswith("alarm."))

    def on_rows_changed(self, changed: RowsChanged) -> None:
        """Publish the events of a command, as far as the bounds allow now. Its request must still be open."""
        node = self._node
        if changed.is_everywhere and not node.leads(METADATA_GROUP):
            return
        if self._backlog_rows >= BACKLOG_ROWS_MAX:
            self.sender.drop(len(changed.rows))
            return
        events = events_of(changed.rows, node.metadata, node.node_name)
        actor = _actor(self._requests.waiter(changed.request_id))
        self._backlog.append(_Change(events, actor, changed.time_ms, len(changed.rows)))
        self._backlog_rows += len(changed.rows)
        self._drain()
        self._worker.run(self._catch_up)

    def set_alarms(self, *, disk: bool, memory: bool) -> None:
        """Record which alarms this node has now, and publish what has changed."""
        for source, is_set in (("disk", disk), ("memory", memory)):
            if is_set != self._alarms[source]:
                self._alarms[source] = is_set
                headers = {"node": self._node.node_name, "source": source}
                event = Event("alarm.set" if is_set else "alarm.cleared", headers)
                Worker(self._requests).run(self._publish_when_current, event, self._node.now_ms())

    def _publish_when_current(self, task: Task, event: Event, time_ms: int) -> Script:
        """A node without clients may not know of the newest bindings, or of deleted queues."""
        if self._node.metadata.topology.has_event_bindings:
            yield from self._metadata_sync.await_current(task)
            self.publish(event, time_ms)

    def _catch_up(self, task: Task) -> Script:
        while self._held_events or self._backlog or self._tick_events_left < EVENTS_PER_TICK_MAX:
            while self._held_events:
                plan = yield from self.sender.await_plan(task, EVENT_VHOST, *self._held_events[0])
                self._submit(plan, *self._held_events.popleft())
            yield from self.sender.await_capacity(task)
            self._tick_events_left = EVENTS_PER_TICK_MAX
            self._drain()

    def _drain(self) -> None:
        while self._backlog and not self._is_busy():
            change = self._backlog[0]
            for event in change.events if self._node.metadata.topology.has_event_bindings else ():
                self._tick_events_left -= 1
                if event is not None:
                    self.publish(
                        event._replace(headers={**event.headers, ACTOR_HEADER: change.actor}), change.time_ms
                    )
                if self._is_busy():
                    return
            self._backlog.popleft()
            self._backlog_rows -= change.row_count

    def _is_busy(self) -> bool:
        return bool(self._held_events) or self._tick_events_left <= 0 or self.sender.is_busy


def _actor(waiter: Waiter | None) -> str:
    if isinstance(waiter, Task) and waiter.session is None:
        return waiter.user
    return INTERNAL_USER if waiter is None or waiter.session is None else waiter.session.user
