"""The session of one MQTT connection: it takes the events of the protocol core, and sees to their order.

CONNECT, PUBLISH, SUBSCRIBE and UNSUBSCRIBE run as scripts, one after the other. An acknowledgement waits only if a
PUBLISH does: that may be the result of the message which it acknowledges.
"""

import weakref
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final, NamedTuple, assert_never

from cluster.types import METADATA_GROUP
from node.broker.effects import SessionOpened, TakeoverRequested
from node.broker.queues import commands
from node.broker.topics.subscriptions import Subscription
from node.connection.lifecycle import LOGGING_IN, ConnectionClosed, ConnectionClosing
from node.errors import AmqpError
from node.limits import SHUTDOWN_REQUEUE_TIMEOUT_MS
from node.protocols.mqtt.connection.events import (
    Acks,
    Closed,
    Connect,
    Disconnect,
    Event,
    Publish,
    Subscribe,
    Unsubscribe,
)
from node.protocols.mqtt.session import connecting, takeover
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.publishing.batch import EXACTLY_ONCE, Batch
from node.protocols.mqtt.session.publishing.permit import Permit
from node.protocols.mqtt.session.publishing.publisher import Publishing
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.subscribing.clean import CleanSubscriptions
from node.protocols.mqtt.session.subscribing.persistent import PersistentSubscriptions
from node.protocols.mqtt.session.subscribing.subscriptions import Subscriptions
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access import readers
from node.session.channels.holder import ConsumerOptions
from node.session.clients import client_events
from node.session.clients.client import LOGIN_EXPIRED_TEXT, Row
from node.session.clients.sequencer import Sequencer
from node.session.context import SessionContext
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control import charges
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.monitoring.stats import consumer_row
from node.session.pending_requests import NoReply, Script, Task

PRE_CONNACK_PAUSE_BYTES: Final = 64 << 10
"""A client that has sent more than this behind its CONNECT is not read until CONNACK."""


class _QueuedCall(NamedTuple):
    """`start` does some work, or returns its script. The client is charged `size_bytes` until then."""

    start: Callable[[], Script | None]
    size_bytes: int = 0


Request = Batch | _QueuedCall


class Requests(Sequencer[Request]):
    """Publishes that wait behind a script become one batch, so that they share their rounds.

    Attributes:
        batch_count: the batches that wait or run.
    """

    __slots__ = ("_open_batch", "batch_count")
    session: MqttSession
    has_deadlines = False

    def __init__(self, session: MqttSession) -> None:
        super().__init__(session)
        self.batch_count = 0
        self._open_batch: Batch | None = None  # it waits, and only acknowledgements wait behind it

    def add_batch(self, batch: Batch) -> None:
        if self._open_batch is not None and not self._open_batch.is_full:
            self._open_batch.extend(batch)
            return
        self._open_batch = batch
        self.batch_count += 1
        self.handle(batch)

    def add_call(self, call: _QueuedCall) -> None:
        """Later publishes wait for it."""
        self._open_batch = None
        self.handle(call)

    def _dispatch(self, event: Request) -> None:
        if isinstance(event, Batch):
            if event is self._open_batch:
                self._open_batch = None
            self.run(self._publish(event))
            return
        self.session.release(event.size_bytes)
        if (script := event.start()) is not None:
            self.run(script)

    def _publish(self, batch: Batch) -> Script:
        yield from self.session.publishing.publish(batch)
        self.batch_count -= 1

    def drop_all(self) -> list[Request]:
        self.batch_count, self._open_batch = 0, None
        return super().drop_all()

    def fail(self, error: AmqpError) -> None:
        self.session.fail(error)

    def expired(self) -> None:
        raise AssertionError  # there are no deadlines: a node without a majority closes its clients


class MqttSession(MqttClient):
    """The `ClientSession` of MQTT."""

    __slots__ = (
        "__weakref__",
        "_is_asked_to_leave",
        "_is_behind_will",
        "_outbound",
        "_permit",
        "_publishing",
        "_resume_reading",
        "_subscriptions",
    )

    script: Requests

    def __init__(self, context: SessionContext, conn: int, **arguments: Any) -> None:
        """The arguments are those of `MqttClient`."""
        super().__init__(context, conn, **arguments)
        self.core.may_expand = self.may_expand
        self.script = Requests(self)
        self._resume_reading: Callable[[], None] | None = None
        self._is_asked_to_leave = False
        self._is_behind_will = False  # its first message must wait for the will of the last owner
        self._outbound: Outbound | None = None
        self._publishing: Publishing | None = None
        self._permit: Permit | None = None
        self._subscriptions: Subscriptions | None = None

    # Its parts are made on demand: most devices only publish, or only subscribe

    @property
    def outbound(self) -> Outbound:
        if self._outbound is None:
            self._outbound = Outbound(self)
        return self._outbound

    @property
    def publishing(self) -> Publishing:
        if self._publishing is None:
            self._publishing = Publishing(
                self, self._persistent_subscriptions if self.is_persistent else None
            )
        return self._publishing

    @property
    def subscriptions(self) -> Subscriptions:
        if self._subscriptions is None:
            kind = PersistentSubscriptions if self.is_persistent else CleanSubscriptions
            self._subscriptions = kind(self.outbound)
        return self._subscriptions

    @property
    def filters(self) -> Mapping[str, Subscription]:
        return self._subscriptions.filters if self._subscriptions is not None else {}

    @property
    def queue_uid(self) -> int:
        return self.subscriptions.queue_uid

    @property
    def backlog_counts(self) -> tuple[int, int]:
        subscriptions = self._subscriptions
        waiting = subscriptions.backlog.message_count if isinstance(subscriptions, CleanSubscriptions) else 0
        return waiting, len(self._outbound.stages) if self._outbound is not None else 0

    @property
    def _persistent_subscriptions(self) -> PersistentSubscriptions:
        subscriptions = self.subscriptions
        assert isinstance(subscriptions, PersistentSubscriptions), "the caller has checked `is_persistent`"
        return subscriptions

    # Events

    def receive(self, data: bytes) -> None:
        self.received_bytes += len(data)
        self.read_count += 1
        if self._permit is not None and self._permit.take(self, data):
            return
        mqtt = self.mqtt
        # What a fleet answers to a message.
        if len(data) == 4 and self._outbound is not None and not (self.ended or self.script.batch_count):
            packet_id = mqtt.read_puback(data, self.node.clock.now_ms)
            if packet_id and self._outbound.try_fast_puback(packet_id):
                return
        self._permit = None
        is_between_packets = not mqtt.partial_bytes
        if mqtt.version == 5:  # only its messages can expire
            mqtt.wall_ms = self.node.cluster_ms()
        events = mqtt.receive_data(data, self.node.clock.now_ms)
        if mqtt.partial_bytes != self.partial_bytes and not self.ended:
            self.context.input_budget.reserve(self, mqtt.partial_bytes)
            if (
                self.partial_bytes > PRE_CONNACK_PAUSE_BYTES
                and self._resume_reading is None
                and mqtt.state is LOGGING_IN
            ):
                self._resume_reading = self.context.gate.pace(self)
        if mqtt.new_alias_bytes:
            self.context.memory.pace(self, charges.ALIAS.plus(mqtt.new_alias_bytes))
            mqtt.new_alias_bytes = 0
        if len(events) == 1 and type(event := events[0]) is Publish:
            self._on_lone_publish(event, data if is_between_packets else b"")
        elif events:
            self.handle(events)
        if self.expanded_bytes or mqtt.has_backlog:
            self.context.expansions.settle(self)
        if self.conn not in self.context.dirty and mqtt.has_output:
            self.context.dirty[self.conn] = self

    def _on_lone_publish(self, event: Publish, data: bytes) -> None:
        """`data`: the read, unless it has begun within a packet."""
        publishing = self._publishing
        if self.ended or publishing is None or self.script.is_busy:
            self.handle((event,))
            return
        is_repeat = event.header.topic == publishing.last_topic
        if not publishing.publish_at_once(event, is_alone=True):
            self.handle((event,))
        elif is_repeat and data and len(event.payloads) == 1:
            self._permit = publishing.permit_for(event, data)

    def answer_ping(self, data: bytes) -> bytes:
        return self.mqtt.answer_ping(data, self.node.clock.now_ms)

    def handle(self, received: Iterable[Event | ConnectionClosing | ConnectionClosed]) -> None:
        batch: Batch | None = None
        for event in received:
            if self.ended:
                return
            if type(event) is Publish:
                # The first message needs a batch anyway, and that makes `_publishing`.
                publishing = self._publishing
                if (
                    batch
                    or not publishing
                    or self.script.is_busy
                    or not publishing.publish_at_once(event, is_alone=False)
                ):
                    batch = batch or Batch()
                    batch.add(event)
                    if event.header.qos == EXACTLY_ONCE:
                        self.publishing.queued_qos2_count += len(event.packet_ids)
                    if batch.is_full:
                        self._submit(batch)
                        batch = None
            elif type(event) is Acks and event.kind is not PacketType.PUBREL:
                self._submit(batch)
                batch = None
                self._take_acks(event)
            elif not (type(event) is Acks and self.publishing.try_fast_pubrel(event.packet_ids)):
                self._submit(batch)
                batch = None
                self._on_control_event(event)
        if batch:
            self._submit(batch)

    def _submit(self, batch: Batch | None) -> None:
        if batch is None or self.ended:
            return
        if self.context.pressure.charge(self, batch.size_bytes, published=batch.count):
            if batch.has_retained:
                self.context.memory.pace(self, charges.RETAINED.times(len(batch.runs), batch.size_bytes))
            if self._is_behind_will:
                self._is_behind_will = False
                self._run_in_order(lambda: connecting.await_will(self), 1)
            self.script.add_batch(batch)

    def _run_in_order(
        self, start: Callable[[], Script | None], count: int, filters: Iterable[str] = ()
    ) -> None:
        """Run a request with `count` filters or packet ids behind the earlier ones."""
        work = _QueuedCall(start, count * EVENT_BYTES + sum(map(len, filters)))
        self.charge(work.size_bytes)
        self.script.add_call(work)

    def _take_acks(self, acks: Acks) -> None:
        """Later publishes may go ahead of acknowledgements that wait, so a worker's results still share rounds."""
        if self.script.batch_count:
            call = _QueuedCall(partial(self._on_acks, acks), len(acks.packet_ids) * EVENT_BYTES)
            self.charge(call.size_bytes)
            self.script.handle(call)
        elif not self.ended:
            self._on_acks(acks)

    def _on_acks(self, acks: Acks) -> None:
        outbound = self.outbound
        credit = outbound.credit
        try:
            outbound.acknowledged(acks)
        except Refusal as refusal:
            self.leave(refusal)
        if outbound.credit > credit and not self.ended:
            self.flush()

    def flush(self) -> None:
        if self._subscriptions is not None:
            self._subscriptions.flush()

    def _on_control_event(self, event: Event | ConnectionClosing | ConnectionClosed) -> None:
        if self.ended:
            return
        match event:
            case Connect():
                self.script.run(self._connect(event))
            case Subscribe():
                filters = [request.filter for request in event.requests]
                self._run_in_order(lambda: self.subscriptions.subscribe(event), len(filters), filters)
            case Unsubscribe():
                self._run_in_order(
                    lambda: self.subscriptions.unsubscribe(event), len(event.filters), event.filters
                )
            case Acks():
                self._run_in_order(
                    lambda: self.publishing.release_in_order(event.packet_ids), len(event.packet_ids)
                )
            case Disconnect(has_will, expiry_s):
                self.has_will = has_will
                if expiry_s is not None:
                    self.expiry_s = min(expiry_s, self.service.options.session_expiry_s_max)
            case Closed(reason, text):
                if reason is not Reason.KEEP_ALIVE_TIMEOUT:  # for a device, that is the usual end
                    self.log(text)
            case Publish() | ConnectionClosing() | ConnectionClosed():
                raise AssertionError(event)  # `handle` takes the first, and this core ends with `Closed`
            case _:
                assert_never(event)
        self.touch()

    def _connect(self, packet: Connect) -> Script:
        opened = yield from connecting.take_session(self, packet)
        if opened.is_present:
            yield from self._resume(opened)
        elif opened is connecting.NO_SESSION and not packet.clean_start:
            self.publishing.is_superseded = True
        if opened.has_will_pending:
            # Without room, the will may wait until this very client has emptied its queue.
            self._is_behind_will = self.context.memory.is_exhausted(charges.FANOUT, is_urgent=False)
            if not self._is_behind_will:
                yield from connecting.await_will(self)
        if not self.mqtt.closing:
            yield from self._accept(packet, opened)

    def _resume(self, opened: SessionOpened) -> Script:
        if opened.next_number > 1:
            self.publishing.resume(opened.next_number, dict(opened.received))
        yield from self.script.barrier()
        yield from self._persistent_subscriptions.resume(opened)

    def _accept(self, packet: Connect, opened: SessionOpened) -> Script:
        self.mqtt.now_ms = self.node.now_ms()
        self.mqtt.accept(
            is_present=opened.is_present,
            assigned_id="" if packet.client_id else self.client_id,
            session_expiry_s=None if self.expiry_s == packet.session_expiry_s else self.expiry_s,
            open_ids=[packet_id for packet_id, _ in opened.received] if self.is_internal else (),
        )
        if opened.released:
            self.outbound.resume(opened.released)
        if opened.is_present and not self.has_hung_up:
            self.subscriptions.begin()
        self.receive(b"")
        if self._resume_reading is not None:
            self._resume_reading()
            self._resume_reading = None
        if self.has_hung_up and not self.has_input:
            self.mqtt.lose()  # before a request that waits could deliver anything
        self.set_timer()
        self.touch()
        if opened.is_present and not self.mqtt.closing:
            yield from self._persistent_subscriptions.rejoin_shares()

    # Permissions

    def read_permissions(self) -> Iterable[readers.ReadPermission]:
        return self._subscriptions.read_permissions() if self._subscriptions is not None else ()

    def lock_out(self, error: AmqpError) -> None:
        self.leave(Refusal(Reason.NOT_AUTHORIZED, error.text))

    def close_for_expired_token(self) -> None:
        self.leave(
            Refusal(
                Reason.MAXIMUM_CONNECT_TIME if self.mqtt.is_open else Reason.NOT_AUTHORIZED,
                LOGIN_EXPIRED_TEXT,
            )
        )

    def forget_permissions(self) -> None:
        self._permit = None
        if self._publishing is not None:
            self._publishing.forget_permissions()

    # The end

    def on_takeover_requested(self, asked: TakeoverRequested) -> None:
        if takeover.refuses_takeover(self, asked):
            self.node.submit(self.home, commands.confirm_liveness(asked.origin, asked.newcomer))
        elif not self._is_asked_to_leave:
            self._is_asked_to_leave = True
            self.requests.run(takeover.hand_over_session, self, self._end_for_takeover, owner=self)

    def _end_for_takeover(self) -> None:
        self.end()
        self._drop_requests()
        self._release_resources()

    def close(self, error: AmqpError, timeout_ms: int) -> None:
        is_stopping = timeout_ms == SHUTDOWN_REQUEUE_TIMEOUT_MS
        self.leave(
            Refusal(Reason.SERVER_SHUTTING_DOWN if is_stopping else Reason.ADMINISTRATIVE_ACTION, error.text)
        )

    def fail(self, error: AmqpError) -> None:
        self.leave(self.refusal_for(error))
        self.end()
        self._abandon()

    def end(self) -> None:
        if not self.ended and self.vhost:
            client_events.connection_closed(self)
            self.service.counters.connections[self.protocol] -= 1
        super().end()
        self.fire_changed()

    def lose(self) -> None:
        self.context.timers.drop(self)
        self.mqtt.lose()
        if self.ended:
            return
        self.end()
        if self.vhost:
            self.script.add_call(_QueuedCall(self._finish))
        else:
            self._abandon()

    def _abandon(self) -> None:
        self._drop_requests()
        self._finish()

    def _drop_requests(self) -> None:
        dropped = self.script.drop_all()
        self.release(sum([event.size_bytes for event in dropped]))

    def _finish(self) -> None:
        """Its messages go through other groups than its session. They come before its will, and its next connection."""
        groups = self._publishing.awaited_groups() if self._publishing is not None and self.uid else []
        if groups:
            self.requests.run(self._free_when_stored, groups, owner=self)
        else:
            self._release_resources()

    def _free_when_stored(self, task: Task, groups: list[int]) -> Script:
        for group in groups:
            self.node.submit(group, commands.sync_point(task.request(group, has_deadline=True)))
        with suppress(NoReply):
            for _ in groups:
                yield
        self._release_resources()

    def _release_resources(self) -> None:
        """Give up all that the groups and this node hold for the connection."""
        subscriptions, self._subscriptions = self._subscriptions, None
        connecting.end_connection(self, subscriptions.first_unsent if subscriptions else 0)
        if subscriptions is not None:
            subscriptions.close()
        if self.has_metadata_state:
            self.close_in_metadata()
        self._break_cycles()
        self.fire_changed()

    def _break_cycles(self) -> None:
        """A node hardly ever collects cycles (`tune_gc`). Replies on their way keep the parts that wait for them."""
        if self._outbound is not None:
            self._outbound.held.clear()
        if self._publishing is not None:
            self._publishing.close()
        self._resume_reading = self._outbound = self._publishing = self._permit = None
        self.script.session = self.script.owner = weakref.proxy(self)

    # For the node

    @property
    def consumes(self) -> bool:
        return self._subscriptions is not None and self._subscriptions.has_consumers

    def is_known_to(self, group: int) -> bool:
        is_known = group in (METADATA_GROUP, self.home)
        return is_known or (self._subscriptions is not None and self._subscriptions.is_known_to(group))

    def connection_details(self) -> Row:
        return {
            "client_id": self.client_id,
            "clean_session": not self.is_persistent,
            "subscriptions": len(self.filters),
        }

    def consumers(self) -> Iterable[ClientConsumer]:
        return () if self._subscriptions is None else list(self._subscriptions.consumers())

    def consumer_row(self, consumer: ClientConsumer) -> Row:
        assert isinstance(consumer, QueueConsumer)
        row = consumer_row(self, consumer, consumer.queue, ConsumerOptions({}))
        return row | {"prefetch_count": consumer.in_flight_max}
