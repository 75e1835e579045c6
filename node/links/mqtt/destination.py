"""The publishing half of an MQTT session, as the destination of a link.

A message has arrived with its PUBACK or PUBCOMP, and at QoS 0 when it is written. After a reconnect, each open exchange
goes on under its packet id, so QoS 2 arrives once.

It does so across a change of the owner too, although a bridge stores no receipts. A message keeps the packet id of its
source, and each step of QoS 2 is passed on before it is answered:

    source --PUBLISH--> destination --PUBREC--> source --PUBREL--> destination --PUBCOMP--> source

Invariant: an id stays open at the destination while the source may repeat its message, and is free there before the
source can use it again. So the two sessions hold the whole state, and a new owner only passes on what is repeated.

A broker discards a PUBLISH whose id is open. If either broker has lost state, an id may be open that the source no
longer knows. So on each connection, all ids that no repeated message claims are released before a new message leaves.
"""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain
from typing import Final, cast

from node.limits import MQTT_BRIDGE_PACKET_IDS, MQTT_PROPERTIES_BYTES_MAX
from node.links.connection import REQUEST_TIMEOUT_MS
from node.links.ends import DestinationEvents, Message, Refusal
from node.links.mqtt.client import MqttClient
from node.links.mqtt.message import DeliveryProgress, MqttMessage
from node.links.mqtt.notices import REMEDY_TEXT, Notices
from node.links.mqtt.packets import Answer
from node.links.mqtt.source import MqttSource
from node.protocols.mqtt.wire import properties
from node.protocols.mqtt.wire.packets import PACKET_BYTES_MAX, PacketType, acks
from node.protocols.mqtt.wire.publishes import template

BLOCKED_AFTER_MS: Final = 10_000
UNANSWERED_BYTES_MAX: Final = 1 << 20
"""QoS 0 has no answers. So a ping follows so many bytes of it, and as many more may be written before its answer."""
_ALL_PACKET_ID_BITS: Final = (1 << MQTT_BRIDGE_PACKET_IDS + 1) - 2
_PROPERTIES_BYTES_MAX: Final = MQTT_PROPERTIES_BYTES_MAX - 5  # the expiry may follow


@dataclass(slots=True, frozen=True)
class Limits:
    """What a broker takes."""

    in_flight_max: int
    packet_bytes_max: int = PACKET_BYTES_MAX
    qos_max: int = 2
    retains: bool = True

    def within(self, connack: Answer) -> Limits:
        values = connack.values
        return Limits(
            min(self.in_flight_max, values.get(properties.RECEIVE_MAXIMUM, self.in_flight_max)),
            min(self.packet_bytes_max, values.get(properties.MAXIMUM_PACKET_SIZE, PACKET_BYTES_MAX)),
            min(self.qos_max, values.get(properties.MAXIMUM_QOS, 2)),
            self.retains and bool(values.get(properties.RETAIN_AVAILABLE, 1)),
        )


@dataclass(slots=True)
class _QosFlow:
    """What a packet id is used for. Without a receipt, it is being released in case an earlier owner has left it.

    PUBREL is awaited from the source. `message` is None when the link need not send it again.
    """

    message: MqttMessage | None
    awaited: PacketType
    receipt: DeliveryProgress | None = None
    is_inherited: bool = False


class MqttDestination:
    """A `Destination` that outlasts connections, and so is always open. It reports to its link in `report`.

    Attributes:
        skipped: messages that it has confirmed, but dropped.
        inherits_packet_ids: an open packet id stands for the message that the source repeats under it.
        is_draining: it begins no further exchange.
    """

    is_open = True
    is_numbered = False

    def __init__(
        self,
        source: MqttSource,
        limits: Limits,
        notices: Notices,
        *,
        drops_refused: bool,
        is_persistent: bool,
    ) -> None:
        self.skipped = 0
        self.inherits_packet_ids = True
        self.is_draining = False
        self.blocked_reason: Refusal | None = None
        self._source = source
        self._is_persistent = is_persistent
        self._limits = limits
        self._notices = notices
        self._drops_refused = drops_refused
        self._link: DestinationEvents | None = None
        self._waiting: deque[MqttMessage] = deque()
        self._qos_flows: dict[int, _QosFlow] = {}  # oldest first
        self._interrupted_ids: deque[int] = deque()  # those that this connection has not taken up yet
        self._awaiting_source_pubrel: dict[int, _QosFlow] = {}  # those that wait for the source
        self._unclaimed_id_bits = -1  # a bit for each id that earlier connections may have left open
        self._is_resumed = False
        self._window = 1  # a slow start: a message that ends each connection has none repeated with it
        self._unanswered_bytes = self._awaited_pong = 0
        self._confirmed: list[Message] = []
        self._refused: list[Message] = []
        self._refusal = ""
        self._oldest_unanswered: tuple[object, int] = (None, 0)  # what is next to be answered, and since when

    # -- for its link

    def open(self, link: DestinationEvents, _attempt: int) -> MqttDestination:
        self._link = link
        return self

    def tick(self) -> None:
        """Its session has the timers."""

    def send(self, messages: Sequence[Message], low: int) -> None:
        del low
        self._waiting += cast("Sequence[MqttMessage]", messages)

    def close(self) -> None:
        self._link = None
        self._waiting.clear()

    # -- for its session

    @property
    def awaits_answers(self) -> bool:
        return bool(self._qos_flows or self._waiting)

    @property
    def has_open_ids(self) -> bool:
        return bool(self._qos_flows or self._awaiting_source_pubrel)

    @property
    def awaits_source_pubrel(self) -> bool:
        """Whether its link, or the bridge's stop, is held up until the source's PUBREL is read."""
        oldest = next(iter(self._awaiting_source_pubrel.values()), None)
        return oldest is not None and bool(oldest.message or self._waiting or not self._source.is_consuming)

    @property
    def are_ids_in_sync(self) -> bool:
        """Whether each id that is or will be open here names the same message at the source."""
        exchanges = chain(self._qos_flows.values(), self._awaiting_source_pubrel.values())
        return not (self._unclaimed_id_bits or self._source.orphans) and all(
            each.receipt is not None and not each.receipt.is_lost for each in exchanges
        )

    @property
    def is_idle(self) -> bool:
        """Whether nothing is in flight on this connection."""
        return len(self._qos_flows) == len(self._interrupted_ids)

    @property
    def oldest(self) -> MqttMessage | None:
        """Of the messages that were sent and have not arrived."""
        return next((each.message for each in self._qos_flows.values() if each.message), None)

    def is_free(self, packet_id: int) -> bool:
        return not (
            packet_id in self._qos_flows
            or packet_id in self._awaiting_source_pubrel
            or self._unclaimed_id_bits >> packet_id & 1
        )

    def connected(self, limits: Limits, connack: Answer) -> None:
        goes_on = connack.is_present and limits == self._limits
        if not goes_on:
            released = {
                key: each for key, each in self._qos_flows.items() if each.awaited is PacketType.PUBCOMP
            }
            self._qos_flows, self._awaiting_source_pubrel = (
                released | self._awaiting_source_pubrel | self._qos_flows,
                {},
            )
        for packet_id, exchange in reversed(list(self._qos_flows.items())):
            if (message := exchange.message) is not None:
                message.is_in_doubt |= not goes_on or exchange.awaited is PacketType.PUBACK
                if goes_on:
                    continue
                self._waiting.appendleft(message)
            del self._qos_flows[packet_id]
        self._limits, self._window, self._unanswered_bytes, self._awaited_pong = limits, 1, 0, 0
        self._interrupted_ids, self._oldest_unanswered = deque(self._qos_flows), (None, 0)
        self._is_resumed = connack.is_present
        if connack.open_ids is not None:
            self._unclaimed_id_bits = connack.open_ids
        else:
            self._unclaimed_id_bits = _ALL_PACKET_ID_BITS if connack.is_present and limits.qos_max == 2 else 0
        for packet_id, exchange in chain(self._qos_flows.items(), self._awaiting_source_pubrel.items()):
            if exchange.awaited is not PacketType.PUBACK:
                self._claim(packet_id)
        self._source.ended.update(dict.fromkeys(self._source.releases))

    def answered(self, client: MqttClient, answer: Answer) -> None:
        """Take PUBACK, PUBREC or PUBCOMP. Mosquitto repeats a PUBREC unasked when a session resumes."""
        packet_id, is_pubrec = answer.packet_id, answer.kind is PacketType.PUBREC and not answer.is_refusal
        exchange = self._qos_flows.get(packet_id)
        if is_pubrec and self._is_resumed and self.is_free(packet_id):
            self._send_pubrel(client, packet_id, _QosFlow(None, PacketType.PUBREL))
        if exchange is None or exchange.awaited is not answer.kind or packet_id in self._interrupted_ids:
            return
        if is_pubrec:
            self._on_pubrec(client, packet_id, exchange)
            return
        del self._qos_flows[packet_id]
        if exchange.message is None:
            return
        if answer.is_refusal and answer.kind is not PacketType.PUBCOMP:
            self._refuse(client, exchange.message, answer.text)
        else:
            self._confirm(exchange)

    def write(self, client: MqttClient, now_ms: int) -> None:
        if self._source.ended:
            self._forward_pubrels(client)
        if self._unclaimed_id_bits and not self.inherits_packet_ids:
            self._release_unclaimed(client)
        while len(self._qos_flows) - len(self._interrupted_ids) < self._window:
            if self._interrupted_ids:
                self._resend(client, self._interrupted_ids.popleft(), now_ms)
            elif self._waiting and not self._refused and self._may_publish(client, self._waiting[0]):
                self._publish(client, self._waiting.popleft(), now_ms)
            else:
                break
        if (
            len(self._awaiting_source_pubrel) >= self._limits.in_flight_max
            and self._waiting
            and not self._confirmed
        ):
            self._break_deadlock(client)

    def watch(self, client: MqttClient, now_ms: int) -> None:
        """A packet may be repeated only on a new connection (4.4). This node forgets none, but it may have an alarm."""
        awaited = next(
            chain(self._qos_flows.values(), () if self._awaiting_source_pubrel else self._waiting), None
        )
        if awaited is None or awaited is not self._oldest_unanswered[0]:
            self._oldest_unanswered = (awaited, now_ms)
        waited_ms = now_ms - self._oldest_unanswered[1]
        is_blocked = waited_ms > BLOCKED_AFTER_MS
        self.blocked_reason = (
            Refusal(f"{client.uri} does not acknowledge: does it have an alarm?") if is_blocked else None
        )
        if waited_ms > REQUEST_TIMEOUT_MS and not client.uri.is_local:
            client.fail(f"no acknowledgement for {REQUEST_TIMEOUT_MS // 1000} s")

    def report(self) -> bool:
        """Returns whether there was anything to report."""
        if self._link is not None and self._refused:
            refused, self._refused = [*self._refused, *self._waiting], []  # or those would overtake
            self._waiting.clear()
            self._link.refused(refused, Refusal(self._refusal))
        elif self._link is not None and self._confirmed:
            confirmed, self._confirmed = self._confirmed, []
            self._link.confirmed(confirmed)
        else:
            return False
        return True

    def _on_pubrec(self, client: MqttClient, packet_id: int, exchange: _QosFlow) -> None:
        """This cluster has routed the message by now. Others wait for PUBREL, and lose it with their session."""
        receipt = exchange.receipt
        assert receipt is not None
        if receipt.is_released or receipt.is_lost or not self._is_persistent:
            self._send_pubrel(client, packet_id, exchange)
            return
        exchange.awaited = PacketType.PUBREL
        self._awaiting_source_pubrel[packet_id] = self._qos_flows.pop(packet_id)
        if client.uri.is_local:
            self._confirm(exchange)
        else:
            self._source.taken(packet_id, receipt)

    def _confirm(self, exchange: _QosFlow) -> None:
        message, exchange.message = exchange.message, None
        assert message is not None
        if exchange.is_inherited:
            message.is_redelivered = False
        self._confirmed.append(message)
        self._window += 1

    def _forward_pubrels(self, client: MqttClient) -> None:
        ended, self._source.ended = self._source.ended, {}
        for packet_id in ended:
            if packet_id in self._awaiting_source_pubrel:
                self._send_pubrel(client, packet_id, self._awaiting_source_pubrel.pop(packet_id))
            elif self._unclaimed_id_bits >> packet_id & 1 and packet_id not in self._qos_flows:
                self._send_pubrel(client, packet_id, _QosFlow(None, PacketType.PUBREL))

    def _break_deadlock(self, client: MqttClient) -> None:
        """After a reconnect, a repeat at QoS 1 is the first to be answered, but the last in the link.

        If open ids leave it no room, one is released early. Only memory then knows that its message has arrived.
        """
        if self._source.withholds_pubrecs(self._awaiting_source_pubrel):
            self._send_pubrel(client, *self._awaiting_source_pubrel.popitem())

    def _release_unclaimed(self, client: MqttClient) -> None:
        """An id that a message at QoS 1 is using has its turn later."""
        rest = self._unclaimed_id_bits
        while rest:
            packet_id = (rest & -rest).bit_length() - 1
            rest &= rest - 1
            if packet_id not in self._qos_flows:
                self._send_pubrel(client, packet_id, _QosFlow(None, PacketType.PUBREL))

    def _send_pubrel(self, client: MqttClient, packet_id: int, exchange: _QosFlow) -> None:
        exchange.awaited, self._qos_flows[packet_id] = PacketType.PUBCOMP, exchange
        self._claim(packet_id)
        client.write(acks(PacketType.PUBREL, [packet_id], 0))

    def _claim(self, packet_id: int) -> None:
        if self._unclaimed_id_bits:
            self._unclaimed_id_bits &= ~(1 << packet_id)

    def _may_publish(self, client: MqttClient, message: MqttMessage) -> bool:
        packet_id, exchanges, parked = message.tag, self._qos_flows, self._awaiting_source_pubrel
        if (
            self.inherits_packet_ids and packet_id and not message.is_redelivered
        ):  # the source has no more repeats
            self.inherits_packet_ids = False
            self._release_unclaimed(client)
        has_room = not self.is_draining and len(exchanges) + len(parked) < self._limits.in_flight_max
        return (
            has_room
            and packet_id not in exchanges
            and packet_id not in parked
            and self._keeps_up_with_qos0(client)
        )

    def _keeps_up_with_qos0(self, client: MqttClient) -> bool:
        """Whether the broker keeps up with QoS 0."""
        if self._unanswered_bytes >= UNANSWERED_BYTES_MAX and client.pongs >= self._awaited_pong:
            client.ping()
            self._unanswered_bytes, self._awaited_pong = 0, client.pings
        return self._unanswered_bytes < UNANSWERED_BYTES_MAX

    def _publish(self, client: MqttClient, message: MqttMessage, now_ms: int) -> None:
        if message.head.is_expired(now_ms):
            self._skip(message, "it has expired")
            return
        qos, bytes_max = min(message.head.qos, self._limits.qos_max), self._limits.packet_bytes_max
        packet_id, is_inherited = message.tag, qos == 2 and self.inherits_packet_ids
        is_dup = is_inherited and not self.is_free(packet_id)
        packet = self._encode(client, message, packet_id, now_ms, is_dup=is_dup)
        if len(packet) > bytes_max:
            self._refuse(client, message, f"its packet has {len(packet)} bytes, and the limit is {bytes_max}")
            return
        client.write(packet)
        if is_dup:
            self._claim(packet_id)
        if qos:
            awaited = PacketType.PUBACK if qos == 1 else PacketType.PUBREC
            self._qos_flows[packet_id] = _QosFlow(message, awaited, message.receipt, is_inherited)
        else:
            self._unanswered_bytes += len(packet)
            self._confirmed.append(message)

    def _resend(self, client: MqttClient, packet_id: int, now_ms: int) -> None:
        exchange = self._qos_flows[packet_id]
        if exchange.message is None or exchange.awaited is PacketType.PUBCOMP:
            client.write(acks(PacketType.PUBREL, [packet_id], 0))
        else:
            client.write(self._encode(client, exchange.message, packet_id, now_ms, is_dup=True))

    def _encode(
        self, client: MqttClient, message: MqttMessage, packet_id: int, now_ms: int, *, is_dup: bool
    ) -> bytes:
        head, limits = message.head, self._limits
        qos, retain = min(head.qos, limits.qos_max), head.retain and limits.retains
        variant = (client.version, qos, retain, is_dup, (), head.expiry_left_s(now_ms))
        if message.hops and len(head.properties) + len(message.hops) <= _PROPERTIES_BYTES_MAX:
            marked = head._replace(properties=head.properties + message.hops)
            pieces, size_bytes, _ = template(marked, (message.body,), variant)
            if size_bytes <= limits.packet_bytes_max:
                return packet_id.to_bytes(2).join(pieces)
        return packet_id.to_bytes(2).join(template(head, (message.body,), variant)[0])

    def _refuse(self, client: MqttClient, message: MqttMessage, reason: str) -> None:
        if self._drops_refused or not message.head.qos:
            self._skip(message, f"{client.uri} does not take it: {reason}")
            return
        if not self._refused:
            self._refusal = f"{client.uri} does not take {message.title}: {reason}; {REMEDY_TEXT}"
        self._refused.append(message)

    def _skip(self, message: MqttMessage, reason: str) -> None:
        message.is_redelivered = message.is_in_doubt = False
        self.skipped += 1
        self._notices.drop(message, reason)
        self._confirmed.append(message)
