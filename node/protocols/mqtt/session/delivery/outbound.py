"""The deliveries that a client has not acknowledged: their packet ids, and its Receive Maximum.

The packet id of a delivery from the session's queue follows from its delivery id, so every node repeats it. For such a
delivery at QoS 2, the home shard commits each step before the next packet leaves. Otherwise a failover would send a
message again whose id the client has forgotten.
"""

from collections.abc import Callable, Iterable, Sequence
from enum import IntEnum
from typing import Final

from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.queues.mqtt.commands import QUEUE_PACKET_ID_MAX
from node.broker.topics.subscriptions import Subscription, session_queue_name
from node.limits import MQTT_BRIDGE_PACKET_IDS
from node.protocols.mqtt.connection.events import Acks
from node.protocols.mqtt.hops import HOPS_PREFIX, split_hops
from node.protocols.mqtt.message import Header, split_by_topic
from node.protocols.mqtt.records import pack_records
from node.protocols.mqtt.session.client import MqttClient
from node.protocols.mqtt.session.delivery.options import Options, identifiers
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.wire.packets import PacketType
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access.access_control import ReadableTopics
from node.session.clients.client_events import firehose_client
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.credit_turns import CreditTurns
from node.session.interfaces import LINK, ClientKind
from node.session.pending_requests import Script, Task

WINDOW_MAX: Final = 2_048
"""Deliveries in flight, whatever the client offers. Telegraf holds 1,000 before it acknowledges any."""
PACKET_ID_MAX: Final = 65_535
FAILURE_REASON_MIN: Final = 0x80
"""Reason codes from here on."""


class Stage(IntEnum):
    """What a packet id waits for. The first two have the number of their QoS."""

    PUBACK = 1
    PUBREC = 2
    RELEASE_COMMITTED = 3
    PUBCOMP = 4
    END_COMMITTED = 5
    HAND_OVER_COMMITTED = 6  # before the PUBLISH; see share_consumer.py


_PUBACK: Final = PacketType.PUBACK  # enum attribute access is slow


def derive_packet_ids(first_delivery_id: int, count: int, kind: ClientKind) -> list[int]:
    id_max = MQTT_BRIDGE_PACKET_IDS if kind is LINK else QUEUE_PACKET_ID_MAX
    if count == 1:
        return [(first_delivery_id - 1) % id_max + 1]
    return [(each - 1) % id_max + 1 for each in range(first_delivery_id, first_delivery_id + count)]


class Outbound:
    """Writes messages to one client, and takes its acknowledgements.

    Attributes:
        turns: it has joined a shared subscription, whose consumer may have less credit than the client.
        stages: by packet id.
        held: the consumer and the delivery id of each packet id that stands for a message in a queue.
    """

    __slots__ = (
        "_last_id",
        "_reserved_count",
        "held",
        "on_unknown_pubcomp",
        "readable",
        "session",
        "stages",
        "turns",
        "window",
    )

    def __init__(self, session: MqttClient) -> None:
        self.session = session
        self.readable = ReadableTopics(session)
        offered = session.mqtt.receive_maximum  # the highest, if the client has named none
        self.window = min(
            offered if offered < PACKET_ID_MAX else session.service.options.in_flight_max, WINDOW_MAX
        )
        self.stages: dict[int, int] = {}
        self.held: dict[int, tuple[ClientConsumer, int]] = {}
        self.on_unknown_pubcomp: Callable[[list[int]], None] | None = None
        self.turns: CreditTurns | None = None
        self._reserved_count = 0
        self._last_id = PACKET_ID_MAX

    @property
    def credit(self) -> int:
        return self.window - len(self.stages) - self._reserved_count

    # As the `CreditPool` of its consumers

    def reserve(self, count: int) -> None:
        self._reserved_count += count

    def flush(self) -> None:
        self.session.flush()

    def resume_window(self, consumer: ClientConsumer) -> None:
        consumer.resize(consumer.full_window(is_scheduled=False) or consumer.limits.window)

    # Deliveries

    def new_packet_ids(self, count: int) -> list[int]:
        """Free packet ids. There must be as much credit."""
        last, stages = self._last_id, self.stages
        if (
            count > 1
            and last + count <= PACKET_ID_MAX
            and stages.keys().isdisjoint(ids := list(range(last + 1, last + count + 1)))
        ):
            self._last_id += count
            return ids
        ids = []
        while count > 0:
            last = (
                last + 1
                if last < PACKET_ID_MAX
                else QUEUE_PACKET_ID_MAX + 1
                if self.session.is_persistent
                else 1
            )
            if last not in stages:
                ids.append(last)
                count -= 1
        self._last_id = last
        return ids

    def write(
        self,
        header: Header,
        payloads: list[bytes],
        packet_ids: Sequence[int],
        options: Subscription | Options,
        topics: Sequence[str] = (),
        *,
        is_dup: bool = False,
        queue: str = "",
    ) -> None:
        """Send messages. They have packet ids unless they go at QoS 0. A clean session's come from no `queue`."""
        session, identifier = self.session, options.identifier
        context = session.context
        qos = header.qos if header.qos < options.qos else options.qos
        if HOPS_PREFIX in header.properties and not (options.retain_as_published and self._is_bridge()):
            header = header._replace(properties=split_hops(header.properties)[1])
        size_bytes, skipped = session.mqtt.send_publishes(
            header,
            payloads,
            packet_ids,
            topics=topics,
            qos=qos,
            retain=header.retain and options.retain_as_published,
            is_dup=is_dup,
            subscription_ids=identifiers(identifier) if identifier else (),
            now_ms=session.node.cluster_ms() if header.expiry_s >= 0 else 0,
        )
        session.budget_bytes -= size_bytes
        context.output_budget.turn_output_bytes += size_bytes
        context.dirty[session.conn] = session
        if qos:
            session.traffic.deliver += len(payloads)
            for packet_id in packet_ids:
                self.stages[packet_id] = qos
        else:
            session.traffic.deliver_no_ack += len(payloads)
        if session.vhost in context.firehose.vhosts:
            queue = queue or session_queue_name(session.client_id or "")
            packed = b"".join(
                [pack_records(each, payloads[part]) for each, part in split_by_topic(header, topics)]
            )
            context.firehose.delivered(firehose_client(session), queue, packed, is_redelivered=is_dup)
        if skipped:  # too large for the client, and so as good as delivered (MQTT 5, 3.1.2.11.4)
            session.service.counters.dropped += len(skipped)
            self.complete(skipped if qos else ())

    def _is_bridge(self) -> bool:
        """MQTT 5 has these two options for bridges (3.8.3.1)."""
        return any(each.no_local and each.retain_as_published for each in self.session.filters.values())

    def resume(self, released: Sequence[int]) -> None:
        """Repeat PUBREL for the deliveries that an earlier connection has not completed."""
        self.stages.update(dict.fromkeys(released, Stage.PUBCOMP))
        self.session.mqtt.send_acks(PacketType.PUBREL, released)

    def acknowledged(self, acks: Acks) -> None:
        """Take PUBACK, PUBREC or PUBCOMP. Raises a `Refusal` if the delivery waits for another of them."""
        kind, stages = acks.kind, self.stages
        if kind is _PUBACK:
            for packet_id in acks.packet_ids:
                if stages.get(packet_id) != 1:
                    break
            else:
                self.session.traffic.ack += len(acks.packet_ids)
                self.complete(acks.packet_ids)
                return
        expected = Stage.PUBACK if kind is PacketType.PUBACK else Stage[kind.name]
        due = [packet_id for packet_id in acks.packet_ids if stages.get(packet_id) == expected]
        if len(due) < len(acks.packet_ids):
            self._check_unexpected(kind, acks.packet_ids, expected)
            if kind is PacketType.PUBCOMP and self.on_unknown_pubcomp is not None:
                self.on_unknown_pubcomp(acks.packet_ids)
        if kind is PacketType.PUBCOMP:
            self._on_pubcomp(due)
            return
        self.session.traffic.ack += len(due)
        if kind is PacketType.PUBACK or acks.reason >= FAILURE_REASON_MIN:
            self.complete(due)
        else:
            self._on_pubrec(due)

    def try_fast_puback(self, packet_id: int) -> bool:
        """Take a PUBACK for which no message can be waiting. False: nothing has happened; call `acknowledged`."""
        stages, held = self.stages, self.held
        if stages.get(packet_id) != 1 or len(stages) >= self.window or self.turns is not None:
            return False
        if packet_id in held:
            consumer, delivery_id = held[packet_id]
            if consumer.read_ahead.count and consumer.read_ahead.shared is None:  # it may need this packet id
                return False
            del held[packet_id]
            consumer.ack(delivery_id, delivery_id)
        del stages[packet_id]
        if not stages:  # an emptied dict keeps its table
            stages.clear()
            held.clear()
        self.session.traffic.ack += 1
        return True

    def _check_unexpected(self, kind: PacketType, packet_ids: Iterable[int], expected: Stage) -> None:
        mqtt = self.session.mqtt
        for packet_id in packet_ids:
            stage = self.stages.get(packet_id)
            if stage is not None and (stage == Stage.PUBACK) != (expected is Stage.PUBACK):
                raise Refusal(
                    Reason.PROTOCOL_ERROR, f"{kind.name} for packet {packet_id}, which has another QoS"
                )
            if kind is PacketType.PUBCOMP and stage == Stage.PUBREC:
                raise Refusal(
                    Reason.PROTOCOL_ERROR, f"PUBCOMP for packet {packet_id}, which waits for PUBREC"
                )
            if kind is PacketType.PUBREC and stage == Stage.PUBCOMP:
                mqtt.send_acks(PacketType.PUBREL, [packet_id])
            elif kind is PacketType.PUBREC and stage is None and not self.session.is_persistent:
                # A persistent session may be about to get this delivery again.
                mqtt.send_acks(PacketType.PUBREL, [packet_id], Reason.PACKET_IDENTIFIER_NOT_FOUND)

    def complete(self, packet_ids: Iterable[int]) -> None:
        """Free packet ids, and settle the deliveries that they stand for."""
        stages, held = self.stages, self.held
        consumer, first, last = None, 0, 0
        for packet_id in packet_ids:
            stages.pop(packet_id, None)
            if held and (delivery := held.pop(packet_id, None)) is not None:
                if delivery == (consumer, last + 1):
                    last += 1
                    continue
                if consumer is not None:
                    consumer.ack(first, last)
                consumer, first = delivery
                last = first
        if not stages:  # an emptied dict keeps its table
            stages.clear()
            if not held:
                held.clear()
        if consumer is not None:
            consumer.ack(first, last)

    def withdraw(self, consumer: ClientConsumer, first: int, packet_ids: list[int]) -> None:
        """End deliveries at QoS 2 without repeating them. The client may have their packet ids, so it gets PUBREL."""
        for delivery_id, packet_id in enumerate(packet_ids, first):
            self.held[packet_id] = (consumer, delivery_id)
        self._on_pubrec(packet_ids)

    def _on_pubrec(self, packet_ids: list[int]) -> None:
        session = self.session
        packet_ids = list(dict.fromkeys(packet_ids))
        if not (session.is_persistent and packet_ids):
            self._send_pubrel(packet_ids)
            return
        self.stages.update(dict.fromkeys(packet_ids, Stage.RELEASE_COMMITTED))
        consumer = self.held[packet_ids[0]][0]  # only the session's own queue delivers at QoS 2
        deliveries = [(self.held.pop(packet_id)[1], packet_id) for packet_id in packet_ids]
        consumer.settled(len(deliveries), is_returned=False)
        for delivery_id, _ in deliveries:
            consumer.progress.settled(delivery_id, delivery_id)
        session.requests.run(self._commit_release, consumer.id, deliveries, packet_ids, session=session)

    def _commit_release(
        self, task: Task, consumer_id: int, deliveries: list[tuple[int, int]], packet_ids: list[int]
    ) -> Script:
        session = self.session
        request_id = task.request(session.home)
        command = mqtt_commands.release_qos2(request_id, session.id, session.uid, consumer_id, deliveries)
        session.node.submit(session.home, command)
        if session.is_still_owner((yield)):
            self._send_pubrel(packet_ids)
            session.touch()

    def _send_pubrel(self, packet_ids: list[int]) -> None:
        self.stages.update(dict.fromkeys(packet_ids, Stage.PUBCOMP))
        self.session.mqtt.send_acks(PacketType.PUBREL, packet_ids)

    def _on_pubcomp(self, packet_ids: list[int]) -> None:
        """A persistent session uses an id again only when its home shard no longer takes it for released."""
        session = self.session
        if not (session.is_persistent and packet_ids):
            self.complete(packet_ids)
            return
        self.stages.update(dict.fromkeys(packet_ids, Stage.END_COMMITTED))
        session.requests.run(self._commit_pubcomp, packet_ids, session=session)

    def _commit_pubcomp(self, task: Task, packet_ids: list[int]) -> Script:
        session = self.session
        forget = mqtt_commands.forget_released(session.id, session.uid, packet_ids)
        session.node.submit(session.home, forget + commands.sync_point(task.request(session.home)))
        if session.is_still_owner((yield)):
            self.complete(packet_ids)
            session.flush()
            session.touch()
