"""From the PUBLISH packets of one client to their queues and subscribers, and back to PUBACK or PUBREC.

A batch passes these steps together: permissions, the retained store, the numbers of QoS 2, and routing.

There is no transaction across groups. So a persistent session gives each message at QoS 2 a number, and commits it with
the packet id in its home shard before the message goes anywhere. If the client repeats the packet, on whichever node,
it has the same number again, and each queue and inbox takes a number once. `LowWatermark` keeps a repeat from arriving
behind newer messages.
"""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from cluster.token_bucket import TokenBucket
from node.broker.effects import Overflowed, Rejection
from node.broker.queues import commands
from node.broker.queues.commands.special_ids import IF_HAS_CONSUMER_BIT, IF_SHORT_BIT
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.retained import date_of
from node.connection.answer_order import AnswerOrder
from node.limits import MQTT_RECEIVE_MAX, RUN_BYTES_MAX_DEFAULT
from node.protocols.mqtt.connection.events import Publish
from node.protocols.mqtt.connection.inbound import layout_of
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import EXCHANGE, amqp_properties_of, pack_records
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.delivery.options import size_of
from node.protocols.mqtt.session.delivery.outbound import FAILURE_REASON_MIN
from node.protocols.mqtt.session.permissions import publish_error, refusal_of
from node.protocols.mqtt.session.publishing.batch import ALREADY_ROUTED, EXACTLY_ONCE, UNNUMBERED, Batch, Run
from node.protocols.mqtt.session.publishing.low_watermark import LowWatermark
from node.protocols.mqtt.session.publishing.permit import Permit
from node.protocols.mqtt.session.publishing.tapping import show_to_taps
from node.protocols.mqtt.session.refusal import Refusal, taken_over
from node.protocols.mqtt.session.retained import store_command
from node.protocols.mqtt.session.subscribing.persistent import PersistentSubscriptions
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access.remote_grant import RemoteGrant
from node.session.clients.client_events import firehose_client
from node.session.pending_requests import Script, Signal, Task
from node.session.publishing.bundler import Bundler
from node.session.publishing.fanout_window import FanoutWindow, await_queues, piece_messages_max
from node.session.publishing.publisher import fanout_window_of
from node.session.publishing.route_cache import RoutePlan
from node.session.publishing.router import QueueHeld, QueueMoving, TopicPlans

NUMBERS_REMEMBERED_MAX: Final = 65_536
"""A packet id that is never released keeps the targets remembering at most so many later numbers."""
SUBMITTED_BYTES_MAX: Final = 8 << 20
"""After so many bytes, a batch waits for the groups. With topic aliases, one read can be gigabytes of records."""
_SUCCESS, _PUBACK, _PUBREC = (
    Reason.SUCCESS,
    PacketType.PUBACK,
    PacketType.PUBREC,
)  # enum attribute access is slow
QUEUE_FULL_TEXT: Final = "a queue is full and refuses messages, or the node of a subscriber is out of reach"
RETAINED_FULL_TEXT: Final = (
    "the vhost has as many retained messages as it may: delete some, or raise the limit"
)


class Publishing:
    """The `Publisher` of an MQTT client.

    Attributes:
        is_superseded: the client has resumed its session by a newer connection, and repeats its QoS 2 messages there.
        queued_qos2_count: messages at QoS 2 that have arrived, and whose packet ids `publish` has not seen yet.
    """

    __slots__ = (
        "_acks",
        "_all_confirmed",
        "_awaiting_pubrel",
        "_bundler",
        "_in_flight_groups",
        "_is_storing_retained",
        "_last_allowed_topic",
        "_next_qos2_number",
        "_persistent_subscriptions",
        "_plans",
        "_watermark",
        "fanout_window",
        "free_rate",
        "in_flight",
        "is_superseded",
        "queued_qos2_count",
        "session",
        "traffic",
    )  # fmt: skip

    channel_number = 0
    reply_to = ""
    transaction = None

    def __init__(self, session: MqttClient, persistent: PersistentSubscriptions | None) -> None:
        """`persistent`: the subscriptions of a persistent session. They have its queue."""
        self.session = session
        self._persistent_subscriptions = persistent
        self.traffic = session.traffic
        self.in_flight = self.queued_qos2_count = 0
        self.fanout_window: FanoutWindow | None = None
        self.free_rate: TokenBucket | None = None
        # Only an inbox deduplicates numbers, so a persistent session reaches this node's subscribers through it too.
        self._plans = TopicPlans(
            session.context.router, session.vhost, is_local=session.is_persistent, conn=session.conn
        )
        self._acks: AnswerOrder[int, Reason] | None = None  # from the first ack that waits for a group on
        self._bundler: Bundler | None = None
        self._in_flight_groups: Collection[int] = ()  # of all that is in flight, and perhaps more
        self.is_superseded = self._is_storing_retained = False
        # The last topic that was permitted, and the version of the routes then.
        self._last_allowed_topic = ("", 0)
        self._awaiting_pubrel: dict[int, int] = {}  # the numbers of the packet ids that wait for PUBREL
        self._next_qos2_number = 1
        self._watermark: LowWatermark | None = None  # from a persistent session's first message at QoS 2 on
        self._all_confirmed: Signal | None = None  # while the script waits until nothing is in flight

    def resume(self, next_number: int, received: dict[int, int]) -> None:
        self._next_qos2_number, self._awaiting_pubrel = next_number, received
        self._watermark = LowWatermark(received) if received else None

    def close(self) -> None:
        """The connection has ended. Confirms that still come go nowhere."""
        if self._acks is not None:
            self._acks.close()

    def forget_permissions(self) -> None:
        self._last_allowed_topic = ("", 0)

    @property
    def last_topic(self) -> str:
        return self._last_allowed_topic[0]

    def awaited_groups(self) -> list[int]:
        """The groups that may not have applied all of the client's messages yet."""
        session = self.session
        groups = set(self._in_flight_groups if self.in_flight else ())
        if self._is_storing_retained:
            groups.add(session.service.shard_of(session.vhost))
        return sorted(filter(session.node.has_group, groups))

    def publish_at_once(self, publish: Publish, *, is_alone: bool) -> bool:
        """Do without a batch and a script, if the topic has a plan and no step can have to wait.

        False: nothing has happened, and `publish` must get the messages. No earlier request may be waiting.

        Args:
            is_alone: no other event has come with it. Otherwise a batch bundles what goes to queues.
        """
        header, payloads, packet_ids = publish
        session, topic, version = self.session, header.topic, self.session.node.metadata.routes_version
        entry = None if header.retain or header.qos == EXACTLY_ONCE else self._plans.cached(topic, version)
        if entry is None:
            return False
        plan = entry.plan
        if plan.groups and (not is_alone or plan.is_costly or self._no_local_queue_uid in plan.uids):
            return False
        if self._last_allowed_topic != (topic, version):
            # A connection's first message must be charged in full: an alarm limits what new connections publish.
            if not self._last_allowed_topic[0] or isinstance(session.grant, RemoteGrant):
                return False
            if publish_error(session, session.vhost, topic):
                return False
            self._last_allowed_topic = (topic, version)
        count, size_bytes, pressure = len(payloads), size_of(header, payloads), session.context.pressure
        if size_bytes > RUN_BYTES_MAX_DEFAULT:
            return False
        if plan.groups:
            if not pressure.charge(session, size_bytes, published=count):
                return True
            self._deliver_locally(header, payloads, size_bytes)
            self._bundle(Run(header, payloads, packet_ids, size_bytes), plan, 0)
        elif self._deliver_locally(header, payloads, size_bytes):
            pressure.charge(session, 0, published=count)  # nothing waits for a group
            if header.qos:
                (self._acks.answer if self._acks else self._send_acks)(header.qos, packet_ids, _SUCCESS)
        else:
            return False
        entry.count += count
        self._count_and_trace(header, payloads, plan, count, size_bytes)
        if plan.groups:
            self._submit()
        return True

    def permit_for(self, publish: Publish, data: bytes) -> Permit | None:
        """For further messages like those that were just published at once. `data` begins with their first packet."""
        session, header = self.session, publish.header
        version = session.node.metadata.routes_version
        entry = self._plans.cached(header.topic, version)
        if (
            entry is None
            or entry.plan.groups
            or header.expiry_s >= 0
            or (self._acks and self._acks.is_waiting)
        ):
            return None
        layout = layout_of(data, len(publish.payloads[0]))
        way = layout and session.service.fan_out.way_of(session.vhost, header, session)
        return Permit(layout, header, entry, way, version) if layout and way else None

    @property
    def _no_local_queue_uid(self) -> int:
        return self._persistent_subscriptions.no_local_queue_uid if self._persistent_subscriptions else 0

    def _deliver_locally(self, header: Header, payloads: list[bytes], size_bytes: int) -> bool:
        """Returns whether a clean session of this node gets them that way."""
        session = self.session
        return not session.is_persistent and session.service.fan_out.deliver(
            session.vhost, header, payloads, size_bytes, session
        )

    def publish(self, batch: Batch) -> Script:
        if batch.has_qos2:
            self.queued_qos2_count -= sum(
                [len(run.packet_ids) for run in batch.runs if run.header.qos == EXACTLY_ONCE]
            )
        try:
            if self.session.grant is not None:
                yield from self._await_permissions(batch)
            refusal = self._check_permissions(batch)
            if self.is_superseded:
                batch.runs = [run for run in batch.runs if run.header.qos != EXACTLY_ONCE]
            if batch.has_qos2:
                batch.runs = [part for run in batch.runs for part in self._split_at_duplicates(run)]
                if self.session.mqtt.has_reason_codes and len(self._awaiting_pubrel) > MQTT_RECEIVE_MAX:
                    text = f"more than {MQTT_RECEIVE_MAX} messages at QoS 2 wait for PUBREL"
                    raise Refusal(Reason.RECEIVE_MAXIMUM_EXCEEDED, text)
            if batch.has_retained:
                yield from self._store_and_route(batch)
            else:
                if batch.has_qos2 and self._persistent_subscriptions is not None:
                    yield from self._commit_qos2_numbers(batch.runs, self._persistent_subscriptions)
                yield from self._route(batch)
        finally:
            self.session.release(batch.size_bytes)
        if refusal is not None:
            raise refusal
        if batch.is_full:
            yield from self.session.script.wait(self.session.service.next_turn)

    # The steps

    def _await_permissions(self, batch: Batch) -> Script:
        session = self.session
        if isinstance(session.grant, RemoteGrant):
            topics = {run.header.topic for run in batch.runs}
            yield from session.decided(
                lambda: [publish_error(session, session.vhost, each) for each in topics]
            )

    def _check_permissions(self, batch: Batch) -> Refusal | None:
        """Where no reason code can say no, the batch ends before the message, and then so does the connection.

        With `drops_forbidden`, the message is acknowledged instead, and goes nowhere.
        """
        session = self.session
        version = session.node.metadata.routes_version
        for position, run in enumerate(batch.runs):
            topic = run.header.topic
            if self._last_allowed_topic == (topic, version):
                continue
            if not (error := publish_error(session, session.vhost, topic)):
                self._last_allowed_topic = (topic, version)
                continue
            session.service.counters.forbidden += len(run.payloads)
            read = partial(pack_records, run.header, run.payloads)
            session.context.publish_tracer.dropped(session, EXCHANGE, len(run.payloads), read, str(error))
            if (
                refusal := refusal_of(session, error)
            ).is_temporary:  # nobody has forbidden it: it must come again
                del batch.runs[position:]
                return refusal
            if run.header.qos and session.mqtt.has_reason_codes:
                run.reason = Reason.NOT_AUTHORIZED
                session.log(error)
            elif session.service.options.drops_forbidden and not session.is_internal:  # HTTP can say no
                run.reason = Reason.SUCCESS
                session.log(f"its message is dropped: {error}")
            else:
                del batch.runs[position:]
                return refusal
        return None

    def _split_at_duplicates(self, run: Run) -> Iterator[Run]:
        """Note the packet ids of a run at QoS 2. A repeated one becomes a run of its own."""
        session, received, start = self.session, self._awaiting_pubrel, 0
        is_persistent = session.is_persistent
        for position, packet_id in enumerate(run.packet_ids if run.header.qos == EXACTLY_ONCE else ()):
            if packet_id not in received:
                if run.reason is None:
                    received[packet_id] = UNNUMBERED if is_persistent else ALREADY_ROUTED
                continue
            if is_persistent and run.reason is not None:  # a refusal frees the id for another message
                self._forget_qos2_ids(EXACTLY_ONCE, [packet_id])
                forget = mqtt_commands.forget_received(0, session.id, session.uid, [packet_id])
                session.node.submit(session.home, forget)
            if start < position:
                yield run.part(start, position)
            start = position + 1
            yield replace(
                run.part(position, start),
                is_repeated=True,
                reason=run.reason if is_persistent else Reason.SUCCESS,
            )
        if start < len(run.payloads):
            yield run.part(start, len(run.payloads)) if start else run

    def _store_and_route(self, batch: Batch) -> Script:
        session = self.session
        for number, stage in enumerate(self._split_into_stages(batch)):
            batch.runs = stage
            if number:
                yield from self._commit_already_routed(batch)
            with session.service.routing_barrier.routing(session.vhost, repeats_topic=batch.repeats_topic):
                yield from self._store_retained(batch.runs)
                if batch.has_qos2 and self._persistent_subscriptions is not None:
                    yield from self._commit_qos2_numbers(batch.runs, self._persistent_subscriptions)
                yield from self._route(batch)

    def _split_into_stages(self, batch: Batch) -> Iterable[list[Run]]:
        if not batch.has_qos2 or self._persistent_subscriptions is None:
            return (batch.runs,)
        self._watermark = self._watermark or LowWatermark({})
        return self._watermark.stages(batch.runs)

    def _commit_already_routed(self, batch: Batch) -> Script:
        """Wait until all queues have the earlier messages, and commit that their repeats go nowhere."""
        session, watermark = self.session, self._watermark
        assert watermark is not None, "it has cut the stages"
        if self.in_flight:
            yield from self._await_confirms()
        if watermark.has_refusal or self.is_superseded:  # they come again, on the next connection
            batch.runs = [run for run in batch.runs if run.header.qos != EXACTLY_ONCE]
        elif packet_ids := list(watermark.repeatable):
            watermark.release(packet_ids)
            self._awaiting_pubrel.update(dict.fromkeys(packet_ids, ALREADY_ROUTED))
            for packet_id in packet_ids:
                request_id = session.script.request(session.home) if packet_id == packet_ids[-1] else 0
                command = mqtt_commands.receive_qos2(
                    request_id, session.id, session.uid, ALREADY_ROUTED, [packet_id]
                )
                session.node.submit(session.home, command)
            if (yield) is Rejection.TAKEN_OVER:
                raise taken_over()

    def _store_retained(self, runs: list[Run]) -> Script:
        session = self.session
        service = session.service
        wanted = [run for run in runs if run.header.retain and run.reason is None and not run.is_repeated]
        latest = list({run.header.topic: (run.header, run.payloads[-1]) for run in wanted}.values())
        if not latest:
            return
        shard, date = service.shard_of(session.vhost), date_of(session.client_id, session.node.cluster_ms())
        session.node.submit(
            shard, store_command(service, session.script.request(shard), session.vhost, latest, date=date)
        )
        self._is_storing_retained = True
        reply = yield
        self._is_storing_retained = False
        if not session.node.lease.is_valid:  # like a confirm; see `Receipt`
            yield from session.context.metadata_sync.await_current(session.script)
        if not isinstance(reply, Overflowed):
            return
        refused = {header.topic for first, last in reply.ranges for header, _ in latest[first : last + 1]}
        service.counters.retained_refused += len(refused)
        session.log(RETAINED_FULL_TEXT)
        for run in wanted:
            if run.header.qos and run.header.topic in refused:
                run.reason = Reason.QUOTA_EXCEEDED
                self._forget_qos2_ids(run.header.qos, run.packet_ids)

    def _commit_qos2_numbers(self, runs: list[Run], persistent: PersistentSubscriptions) -> Script:
        session, received = self.session, self._awaiting_pubrel
        runs = [run for run in runs if run.header.qos == EXACTLY_ONCE and run.reason is None]
        if not runs:
            return
        yield from persistent.declare_queue()  # the numbers are remembered as long as it exists
        first, packet_ids = self._next_qos2_number, list[int]()
        for run in runs:
            if run.is_repeated:
                run.number = received.get(run.packet_ids[0], UNNUMBERED)
                run.reason = Reason.QUOTA_EXCEEDED if run.number == UNNUMBERED else None  # like its original
                if run.number == ALREADY_ROUTED:
                    run.reason = Reason.SUCCESS
            else:
                run.number = first + len(packet_ids)
                received.update(
                    zip(run.packet_ids, range(run.number, run.number + len(run.payloads)), strict=True)
                )
                packet_ids += run.packet_ids
        if packet_ids:
            self._next_qos2_number += len(packet_ids)
            request_id = session.script.request(session.home)
            command = mqtt_commands.receive_qos2(request_id, session.id, session.uid, first, packet_ids)
            session.node.submit(session.home, command)
            if (yield) is Rejection.TAKEN_OVER:
                raise taken_over()

    def _route(self, batch: Batch) -> Script:
        low = max(min(self._awaiting_pubrel.values()), 0) if batch.has_qos2 and self._awaiting_pubrel else 0
        batch.is_current, size_bytes = False, batch.size_bytes
        for run in batch.runs:
            while waiting := self._try_route(batch, run, low):
                self._submit()
                yield from waiting
            if size_bytes - batch.size_bytes > SUBMITTED_BYTES_MAX:
                self._submit()
                size_bytes = batch.size_bytes
                if self.in_flight:  # the last piece of a run may have found no queue
                    yield from self._await_confirms()
        self._submit()

    def _await_confirms(self) -> Script:
        self._all_confirmed = Signal()
        yield from self.session.script.wait(self._all_confirmed)

    def _await_metadata(self, batch: Batch) -> Script:
        yield from self.session.script.barrier()
        batch.is_current = True

    def _try_route(self, batch: Batch, run: Run, low: int) -> Script | None:
        """Returns the wait after which the run may have a way; None: it is routed."""
        session, header = self.session, run.header
        if run.reason is not None:
            self._answer(run, run.reason)
            return None
        try:
            plan = self._plans.plan(
                header.topic, partial(amqp_properties_of, header), self._no_local_queue_uid
            )
        except QueueMoving as obstacle:
            if isinstance(obstacle, QueueHeld):
                session.context.pressure.hold_up(session, obstacle.uid)
            return await_queues(session.script, session)
        if plan.is_costly and (waiting := self._try_admit(batch, run, plan, low)):
            return waiting
        if run.number != UNNUMBERED:
            watermark = self._watermark = self._watermark or LowWatermark({})
            routes = session.node.metadata.routes_version, session.context.topics.version
            if watermark.must_wait(routes):
                return self._await_confirms()
            low = max(low, watermark.route(run, routes, is_sent=bool(plan.groups)))
        is_delivered = self._deliver_locally(header, run.payloads, run.size_bytes)
        if plan.groups:
            batch.size_bytes -= run.size_bytes  # its receipt releases them
            self._bundle(run, plan, low)
        elif is_delivered:
            self._answer(run, Reason.SUCCESS)
        elif header.qos and not batch.is_current:  # a binding of another node may not be here yet
            return self._await_metadata(batch)
        else:
            self.traffic.drop_unroutable += len(run.payloads)
            read = partial(pack_records, header, run.payloads)
            session.context.publish_tracer.unheard(session, EXCHANGE, len(run.payloads), read)
            self._answer(run, Reason.NO_MATCHING_SUBSCRIBERS)
        self._plans.count(header.topic, plan, len(run.payloads))
        self._count_and_trace(header, run.payloads, plan, len(run.payloads), run.size_bytes)
        return None

    def _try_admit(self, batch: Batch, run: Run, plan: RoutePlan, low: int) -> Script | None:
        """Like `_try_route`, for the cost of a run in the queues of its plan."""
        each_bytes = plan.run_bytes if run.header.expiry_s >= 0 else plan.split_bytes
        if each_bytes and len(run.payloads) > (count_max := piece_messages_max(each_bytes)):
            return self._route_piece(batch, run.take_first(count_max), low)
        is_open = self._bundler is not None and plan in self._bundler.bundles
        cost_bytes = max(len(run.payloads) * each_bytes, 0 if is_open else plan.run_bytes)
        window = fanout_window_of(self)
        return None if window.try_admit(cost_bytes) else window.wait(self.session.script, self.session)

    def _route_piece(self, batch: Batch, piece: Run, low: int) -> Script:
        while waiting := self._try_route(batch, piece, low):
            self._submit()
            yield from waiting

    def _bundle(self, run: Run, plan: RoutePlan, low: int) -> None:
        header = run.header
        if self._bundler is not None and bool(self._bundler.next_seq) != bool(header.qos):
            self._submit()
        if self._bundler is None and not self.in_flight:
            self._in_flight_groups = plan.groups
        elif plan.groups != self._in_flight_groups:
            self._in_flight_groups = {*self._in_flight_groups, *plan.groups}
        bundler = self._bundler = self._bundler or Bundler(self, 0)
        if header.qos:
            bundler.next_seq = self._ack_order.expect(header.qos, run.packet_ids)
        elif plan.records:
            plan = self._plan_for_qos0(plan)
        if run.number != UNNUMBERED:
            low = min(max(low, self._next_qos2_number - NUMBERS_REMEMBERED_MAX), run.number)
            assert self._persistent_subscriptions is not None, (
                "only a persistent session numbers its messages"
            )
            source = commands.NUMBERED_SOURCE_BIT | self._persistent_subscriptions.queue_uid
            numbers = commands.MessageOptions(source_uid=source, source_low=low, source_seq=run.number)
            plan = plan.with_options(numbers)
        bundler.add(plan, len(run.payloads), pack_records(header, run.payloads), run.size_bytes)

    def _plan_for_qos0(self, plan: RoutePlan) -> RoutePlan:
        """Only the shard of a subscriber's queue knows its length, and whether it has a client. So that decides."""
        return plan.conditional(self._qos0_conditions)

    def _qos0_conditions(self, uid: int) -> int:
        node = self.session.node
        queue, record = node.metadata.subscribers.queue(uid), node.metadata.topology.queue_by_uid(uid)
        if queue is None or record is None:
            return 0
        bits = IF_SHORT_BIT
        if queue.session and not self.session.service.options.queues_qos0:
            bits |= IF_HAS_CONSUMER_BIT
        return bits

    def _submit(self) -> None:
        bundler, self._bundler = self._bundler, None
        if bundler is not None:
            bundler.submit()

    def _count_and_trace(
        self, header: Header, payloads: list[bytes], plan: RoutePlan, count: int, size_bytes: int
    ) -> None:
        session = self.session
        context = session.context
        context.counters.sizes.add(size_bytes / count, count)
        if header.qos:
            self.traffic.publish_confirm += count
        if context.taps.open:
            show_to_taps(context.taps, session.vhost, header, payloads)
        if session.vhost in context.firehose.vhosts:
            context.firehose.published(
                firehose_client(session), EXCHANGE, plan, pack_records(header, payloads)
            )

    # Acknowledgements

    @property
    def _ack_order(self) -> AnswerOrder[int, Reason]:
        if self._acks is None:
            self._acks = AnswerOrder(self._send_acks)
        return self._acks

    def _answer(self, run: Run, reason: Reason) -> None:
        if run.header.qos:
            (self._acks.answer if self._acks else self._send_acks)(run.header.qos, run.packet_ids, reason)

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        if not ok and self._watermark is not None:
            self._watermark.refused()
        for first, last in ranges:
            self._ack_order.finish(
                first, last, Reason.SUCCESS if ok else Reason.IMPLEMENTATION_SPECIFIC_ERROR
            )

    def _send_acks(self, qos: int, packet_ids: list[int], reason: Reason) -> None:
        """3.1.1 cannot refuse a message. Nor can a persistent session give up a number that other queues may have."""
        session = self.session
        if reason < FAILURE_REASON_MIN:
            self.traffic.confirm += len(packet_ids)
        else:
            is_refused = reason is Reason.IMPLEMENTATION_SPECIFIC_ERROR
            if not session.mqtt.has_reason_codes or (
                is_refused and qos == EXACTLY_ONCE and session.is_persistent
            ):
                session.leave(
                    Refusal(Reason.QUOTA_EXCEEDED, QUEUE_FULL_TEXT if is_refused else RETAINED_FULL_TEXT)
                )
                return
            if is_refused:
                self._forget_qos2_ids(qos, packet_ids)
                if (
                    session.service.options.refuses_as_quota and not session.is_internal
                ):  # HTTP words the code
                    reason = Reason.QUOTA_EXCEEDED
        session.mqtt.send_acks(_PUBREC if qos == EXACTLY_ONCE else _PUBACK, packet_ids, reason)
        session.context.dirty[session.conn] = session

    def _forget_qos2_ids(self, qos: int, packet_ids: list[int]) -> None:
        for packet_id in packet_ids if qos == EXACTLY_ONCE else ():
            self._awaiting_pubrel.pop(packet_id, None)
        if qos == EXACTLY_ONCE and self._watermark is not None:
            self._watermark.release(packet_ids)

    def return_unroutable(self, _count_and_trace: int, _packed: bytes) -> None:
        raise AssertionError  # no message is mandatory

    def answer_received(self) -> None:
        self.in_flight -= 1
        if self._watermark is not None and not self.in_flight:
            self._watermark.all_answered()
        if self._all_confirmed is not None and not self.in_flight:
            confirmed, self._all_confirmed = self._all_confirmed, None
            confirmed.fire()

    def try_fast_pubrel(self, packet_ids: list[int]) -> bool:
        """Take PUBREL ahead of the requests that wait, if none of those can concern these ids or exceed the limit."""
        if (
            len(self._awaiting_pubrel) + self.queued_qos2_count > MQTT_RECEIVE_MAX
            and self.session.mqtt.has_reason_codes
        ):
            return False
        is_ready = all(
            self._awaiting_pubrel.get(packet_id, UNNUMBERED) != UNNUMBERED for packet_id in packet_ids
        )
        if is_ready:
            self.release(packet_ids)
        return is_ready

    def release_in_order(self, packet_ids: list[int]) -> Script:
        """Take any other PUBREL. Later requests wait for it, so a client cannot have any number in flight."""
        session = self.session
        self.release(packet_ids)
        if session.is_persistent:
            yield from session.script.ask(session.home, commands.sync_point)

    def release(self, packet_ids: list[int]) -> None:
        """Take PUBREL. After PUBCOMP the id may name a new message, so the home shard forgets it first."""
        session = self.session
        self._forget_qos2_ids(EXACTLY_ONCE, packet_ids)
        if session.is_persistent:
            session.requests.run(self._commit_release, packet_ids, session=session)
        else:
            self._send_pubcomp(packet_ids)

    def _commit_release(self, task: Task, packet_ids: list[int]) -> Script:
        session = self.session
        command = mqtt_commands.forget_received(
            task.request(session.home), session.id, session.uid, packet_ids
        )
        session.node.submit(session.home, command)
        if session.is_still_owner((yield)):
            self._send_pubcomp(packet_ids)

    def _send_pubcomp(self, packet_ids: list[int]) -> None:
        self.session.mqtt.send_acks(PacketType.PUBCOMP, packet_ids)
        self.session.touch()
