"""The server's side of one MQTT connection, in version 3.1, 3.1.1 or 5: bytes become events, replies become bytes.

A `Connection` checks each packet, answers pings, resolves topic aliases and watches the keep alive. It does no IO, and
knows no session: which packet ids are in use is not its concern. Whatever a client sends, `receive_data` raises
nothing.
"""

from collections.abc import Callable, Sequence
from enum import Enum
from functools import partial
from typing import Final

from node.limits import (
    HANDSHAKE_TIMEOUT_MS,
    MQTT_CONNACK_TIMEOUT_MS,
    MQTT_CONNECT_BYTES_MAX,
    MQTT_EARLY_BYTES_MAX,
    MQTT_TOPIC_ALIASES_MAX,
    NEVER_MS,
)
from node.protocols.mqtt.connection import handshake, requests
from node.protocols.mqtt.connection.events import Closed, Event, Publish
from node.protocols.mqtt.connection.inbound import (
    ACK_TYPES,
    add_acks,
    read_head,
    read_payloads,
    read_short_acks,
    resolve_alias,
)
from node.protocols.mqtt.connection.outbound import Aliases, encode_publishes
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.options import MqttOptions
from node.protocols.mqtt.wire import packets
from node.protocols.mqtt.wire.fields import Reader, read_varint
from node.protocols.mqtt.wire.packets import PACKET_BYTES_MAX, PacketType
from node.protocols.mqtt.wire.publishes import shared_template, with_packet_ids
from node.protocols.mqtt.wire.reasons import PacketError, Reason, protocol_error

COPIED_BYTES_MAX: Final = 4096
"""A larger message is not joined with its packet id, so that its subscribers share its bytes."""


class State(Enum):
    NEW = "waits for CONNECT"
    CONNECTING = "waits for the session to accept or refuse"
    OPEN = "open"
    CLOSED = "closed"


_NEW, _CONNECTING, _OPEN, _CLOSED = State  # enum attribute access is slow
_NOT_YET: Final = -1
_REFUSALS_OF_3: Final = (Reason.UNSUPPORTED_PROTOCOL_VERSION, Reason.CLIENT_IDENTIFIER_NOT_VALID)
"""The faults of a packet for which 3.x has a return code. After any other, the server just closes."""


class Connection:
    """The protocol state of one client connection.

    After each call, take the output with `data_to_send`. When `closing` is true, flush it and close the socket. What
    is sent while the connection is not open is ignored.

    Attributes:
        version: 3 for 3.1, 4 for 3.1.1, or 5; 0 before CONNECT.
        is_bridge: the client is another broker.
        keep_alive_s, receive_maximum: the client's.
        new_alias_bytes: by how much the topics of the client's aliases have grown. The session resets it.
        reading_paused: the node does not read the socket, so the client's silence does not count.
    """

    __slots__ = (
        "_aliases", "_buffer", "_chunks", "_is_kept", "_needed_bytes", "_options", "_packet_bytes_max", "_since_ms",
        "_state", "_topics", "_wants_reasons", "is_bridge", "keep_alive_s", "new_alias_bytes", "reading_paused",
        "receive_maximum", "version",
    )  # fmt: skip

    def __init__(self, options: MqttOptions, now_ms: int) -> None:
        self.version = self.keep_alive_s = self.new_alias_bytes = 0
        self.receive_maximum = 0xFFFF
        self.reading_paused = False
        self._options = options
        self._state = _NEW
        self._since_ms = now_ms  # the start of the present timeout
        self._buffer: bytearray | None = None
        self._needed_bytes = 0  # the size of the packet that begins in the buffer, if that is known
        self._chunks: list[bytes] | None = None
        self._packet_bytes_max = PACKET_BYTES_MAX  # the client's
        self._topics: dict[int, str] | None = None  # by the client's aliases
        self._aliases: Aliases | None = None
        self.is_bridge = self._is_kept = self._wants_reasons = False

    # For the shell, through the session

    @property
    def is_connecting(self) -> bool:
        return self._state is _CONNECTING

    @property
    def is_open(self) -> bool:
        return self._state is _OPEN

    @property
    def has_reason_codes(self) -> bool:
        """Whether the client can be told that a single request has failed, and why."""
        return self.version == 5

    @property
    def closing(self) -> bool:
        """True: close the socket when the output has gone."""
        return self._state is _CLOSED

    @property
    def client_closes_first(self) -> bool:
        """Never: the server should close after a DISCONNECT (3.14.4)."""
        return False

    @property
    def has_output(self) -> bool:
        """Whether there is anything to send, or the socket is to be closed."""
        return self._chunks is not None or self._state is _CLOSED

    @property
    def arrived_bytes(self) -> int:
        return len(self._buffer or b"")

    @property
    def partial_bytes(self) -> int:
        """The full size of the packet that the client has begun to send, or what waits for CONNACK."""
        return 0 if self._buffer is None else max(self._needed_bytes, len(self._buffer))

    @property
    def due_ms(self) -> int:
        """When to call `tick` next. Only `accept` makes it earlier."""
        state = self._state
        if state is _OPEN:
            return self._since_ms + self.keep_alive_s * 1500 if self.keep_alive_s else NEVER_MS
        if state is _CLOSED:
            return NEVER_MS
        return self._since_ms + (HANDSHAKE_TIMEOUT_MS if state is _NEW else MQTT_CONNACK_TIMEOUT_MS)

    def receive_data(self, data: bytes, now_ms: int, wall_ms: int | None = None) -> list[Event]:
        """Parse bytes from the client into events, in order.

        While a Connect event is unanswered, bytes are buffered: after `accept`, call this again with b"".

        Args:
            now_ms: monotonic, for timeouts.
            wall_ms: since 1970, for the expiry of messages. None: the same as `now_ms`.
        """
        events: list[Event] = []
        state = self._state
        if state is _OPEN:
            if data or self._since_ms == _NOT_YET:
                self._since_ms = now_ms
        elif state is _CLOSED:
            return events
        try:
            if self._buffer is not None or state is _CONNECTING:
                data = self._assemble(data)
                if not data:
                    return events
            if state is _OPEN:
                offset = self._read(data, now_ms if wall_ms is None else wall_ms, events)
            else:
                offset = self._read_connect(data, now_ms, events)
            if offset < len(data) and self._state is not _CLOSED:
                self._buffer = bytearray(memoryview(data)[offset:])
        except PacketError as error:
            self._fail(error.reason, error.text, events)
        return events

    def answer_ping(self, data: bytes, now_ms: int) -> bytes:
        """The answer, if `data` is just a PINGREQ and no output waits. With b"", `receive_data` must get the bytes."""
        if data != packets.PINGREQ or self._state is not _OPEN or self._buffer or self._chunks:
            return b""
        self._since_ms = now_ms
        return packets.PINGRESP

    def tick(self, now_ms: int) -> list[Event]:
        """End the connection if the client, or the session, was silent for too long."""
        state = self._state
        if self._since_ms == _NOT_YET or (self.reading_paused and state is not _CONNECTING):
            self._since_ms = now_ms
        events: list[Event] = []
        if now_ms < self.due_ms:
            return events
        if state is _OPEN:
            text = f"no packet for 1.5 times the keep alive of {self.keep_alive_s} s"
            self._fail(Reason.KEEP_ALIVE_TIMEOUT, text, events)
        elif state is _NEW:
            self._fail(Reason.MAXIMUM_CONNECT_TIME, f"no CONNECT in {HANDSHAKE_TIMEOUT_MS // 1000} s", events)
        elif state is _CONNECTING:
            # No CONNACK: some clients never try again after one that refuses.
            self.lose()
            text = f"CONNECT was not answered in {MQTT_CONNACK_TIMEOUT_MS // 1000} s"
            events.append(Closed(Reason.SERVER_BUSY, text))
        return events

    def data_to_send(self) -> list[bytes]:
        """All output since the last call, in order."""
        chunks, self._chunks = self._chunks, None
        return chunks or []

    def lose(self) -> None:
        """Close without a packet or an event."""
        self._state = _CLOSED
        self._buffer = self._topics = self._aliases = None

    # For the session

    def accept(self, *, is_present: bool, assigned_id: str = "", session_expiry_s: int | None = None) -> None:
        """Answer a Connect. If the CONNACK is larger than the client allows, the client is refused instead.

        Args:
            session_expiry_s: what the session gets, if that is not what the client asked for.
        """
        if self._state is not _CONNECTING:
            return
        connack = packets.connack(
            self.version,
            is_present=is_present,
            assigned_id=assigned_id,
            session_expiry_s=session_expiry_s,
            packet_bytes_max=self._options.packet_bytes_max,
            offers_subscription_ids=self._options.offers_subscription_ids,
        )
        if len(connack) > self._packet_bytes_max:
            self.refuse(Reason.PACKET_TOO_LARGE, "")
            return
        self._write(connack)
        self._state = _OPEN
        self._since_ms = _NOT_YET

    def refuse(self, reason: Reason, text: str) -> None:
        """Answer a Connect with a refusal, and close. A connection in any other state is disconnected."""
        if self._state is _CONNECTING:
            self._write_last(partial(packets.refusal, self.version, reason), text)
        self.disconnect(reason, text)

    def disconnect(self, reason: Reason, text: str) -> None:
        """Close, and emit no event. Only an open connection of version 5 can be told why."""
        if self._state is _OPEN and self.version == 5:
            self._write_last(partial(packets.disconnect, reason), text)
        self.lose()

    def send_publishes(
        self,
        header: Header,
        payloads: Sequence[bytes],
        packet_ids: Sequence[int],
        *,
        qos: int,
        retain: bool,
        is_dup: bool = False,
        subscription_ids: tuple[int, ...] = (),
        now_ms: int,
    ) -> tuple[int, Sequence[int]]:
        """Send messages. Returns the bytes written, and the packet ids of those too large for the client (0 at QoS 0).

        Args:
            payloads: must never change afterwards. The next subscriber of the same object gets the same bytes.
            now_ms: since 1970, as `Header.published_ms`.
        """
        if self._state is not _OPEN or not payloads:
            return 0, ()
        expiry_s = -1 if header.expiry_s < 0 else header.expiry_left_s(now_ms)
        variant = (self.version, qos, retain, is_dup, subscription_ids, expiry_s)
        pieces, size_bytes, largest_bytes = shared_template(header, payloads, variant)
        if largest_bytes > self._packet_bytes_max or self._aliases is not None:
            data, skipped = encode_publishes(
                header,
                payloads,
                packet_ids,
                variant,
                largest_bytes=largest_bytes,
                packet_bytes_max=self._packet_bytes_max,
                aliases=self._aliases,
            )
            if data:
                self._write(data)
            return len(data), skipped
        if not qos:
            data = pieces[0]
        elif len(pieces) > 2:
            data = with_packet_ids(pieces, packet_ids)
        elif size_bytes <= COPIED_BYTES_MAX:
            data = packet_ids[0].to_bytes(2).join(pieces)
        else:
            self._write(pieces[0] + packet_ids[0].to_bytes(2))
            data = pieces[1]
        if self._chunks is None:
            self._chunks = [data]
        else:
            self._chunks.append(data)
        return size_bytes, ()

    def send_acks(self, kind: PacketType, packet_ids: Sequence[int], reason: int = Reason.SUCCESS) -> None:
        """Send a PUBACK, PUBREC, PUBREL or PUBCOMP for each id. 3.x has no reasons."""
        if self._state is _OPEN and packet_ids:
            self._write(packets.acks(kind, packet_ids, reason if self.version == 5 else 0))

    def send_suback(self, packet_id: int, reasons: Sequence[int]) -> None:
        if self._state is _OPEN:
            self._write(packets.suback(self.version, packet_id, reasons))

    def send_unsuback(self, packet_id: int, reasons: Sequence[int]) -> None:
        if self._state is _OPEN:
            self._write(packets.unsuback(self.version, packet_id, reasons))

    # Reading

    def _assemble(self, data: bytes) -> bytes:
        """Add bytes to the buffer. Take all out of it if there may be a packet to read; else return b""."""
        if self._buffer is None:
            if not data:
                return b""
            self._buffer = bytearray()
        buffer = self._buffer
        buffer += data
        if self._state is _CONNECTING:
            if len(buffer) > MQTT_EARLY_BYTES_MAX:
                text = (
                    f"the client has sent more than {MQTT_EARLY_BYTES_MAX} bytes without waiting for CONNACK"
                )
                raise PacketError(Reason.QUOTA_EXCEEDED, text)
            return b""
        if len(buffer) < self._needed_bytes:
            return b""
        self._buffer, self._needed_bytes = None, 0
        return bytes(buffer)

    def _frame(self, data: bytes, offset: int, bytes_max: int) -> tuple[int, int]:
        """Where the fields of the packet at `offset` start and end. The end is 0 if the packet is incomplete."""
        length, start = read_varint(data, offset + 1, len(data))
        if length < 0:
            return start, 0
        end = start + length
        if end - offset > bytes_max:
            text = f"{PacketType(data[offset] >> 4).name} has {end - offset} bytes; the limit is {bytes_max}"
            raise PacketError(Reason.PACKET_TOO_LARGE, text)
        if end > len(data):
            self._needed_bytes = end - offset
            return start, 0
        return start, end

    def _read_connect(self, data: bytes, now_ms: int, events: list[Event]) -> int:
        if len(data) < 2:
            return 0
        handshake.check_start(data[:2])
        start, end = self._frame(data, 0, MQTT_CONNECT_BYTES_MAX)
        if not end:
            return 0
        reader = Reader(data, start, end)
        self.version, self.is_bridge, error = handshake.read_version(reader)
        self._state, self._since_ms = _CONNECTING, now_ms
        if error is not None:
            raise error
        requests.type_of(data[0], self.version)
        connect, terms, error = handshake.read_connect(reader, self.version)
        self.keep_alive_s, self.receive_maximum, self._packet_bytes_max, aliases_max, self._wants_reasons = (
            terms
        )
        if error is not None:
            raise error
        if self._packet_bytes_max < packets.CONNACK_BYTES_MIN:
            text = f"a Maximum Packet Size of {self._packet_bytes_max} leaves no space for CONNACK"
            raise PacketError(Reason.PACKET_TOO_LARGE, text)
        self._is_kept = connect.session_expiry_s > 0
        if aliases_max:
            self._aliases = Aliases(min(aliases_max, MQTT_TOPIC_ALIASES_MAX))
        events.append(connect)
        return end

    def _read(self, data: bytes, wall_ms: int, events: list[Event]) -> int:
        """Parse all complete packets. Returns the offset after them."""
        offset, size, bytes_max = 0, len(data), self._options.packet_bytes_max
        while offset + 1 < size:
            first, length, start = data[offset], data[offset + 1], offset + 2
            end = start + length
            if length > 0x7F or end > size or length + 2 > bytes_max:
                start, end = self._frame(data, offset, bytes_max)
                if not end:
                    break
            if first >> 4 == 3:
                offset = self._read_publishes(data, first, start, end, wall_ms, events=events)
            elif length == 2 and first in ACK_TYPES:
                offset = read_short_acks(data, offset, events)
            else:
                self._read_request(requests.type_of(first, self.version), Reader(data, start, end), events)
                offset = end if self._state is _OPEN else size
        return offset

    def _read_publishes(
        self, data: bytes, first: int, start: int, end: int, wall_ms: int, *, events: list[Event]
    ) -> int:
        topic, properties, header, alias = read_head(data, first, start, end, self.version)
        if first & 6 and not (data[start + len(topic) + 1] or data[start + len(topic)]):
            raise protocol_error("the packet id is 0")
        if alias:
            if self._topics is None:
                self._topics = {}
            if header.topic:
                self.new_alias_bytes += max(len(header.topic) - len(self._topics.get(alias, "")), 0)
            header = resolve_alias(header, alias, self._topics)
        if header.expiry_s >= 0:
            header = Header(*header[:5], wall_ms)
        event = events[-1] if events else None
        if type(event) is not Publish or event.header != header:
            event = Publish(header, [], [])
            events.append(event)
        bytes_max = self._options.packet_bytes_max
        return read_payloads(
            data, first, start, end, topic=topic, properties=properties, event=event, bytes_max=bytes_max
        )

    def _read_request(self, kind: PacketType, reader: Reader, events: list[Event]) -> None:
        version = self.version
        if kind is PacketType.PINGREQ:
            if version == 5:
                reader.finish("PINGREQ")
            self._write(packets.PINGRESP)
        elif PacketType.PUBACK <= kind <= PacketType.PUBCOMP:
            add_acks(requests.read_ack(reader, kind, version), events)
        elif kind is PacketType.SUBSCRIBE:
            subscribe = requests.read_subscribe(reader, version)
            self._check_answer(len(subscribe.requests))
            events.append(subscribe)
        elif kind is PacketType.UNSUBSCRIBE:
            unsubscribe = requests.read_unsubscribe(reader, version)
            self._check_answer(len(unsubscribe.filters))
            events.append(unsubscribe)
        elif kind is PacketType.DISCONNECT:
            events.append(requests.read_disconnect(reader, version, is_kept=self._is_kept))
            self.lose()
        elif kind is PacketType.CONNECT:
            raise protocol_error("a second CONNECT")
        elif kind is not PacketType.PINGRESP or version == 5:
            raise protocol_error(f"the client must not send {kind.name}")

    def _check_answer(self, count: int) -> None:
        """Raise if the client could not take the SUBACK or UNSUBACK for so many filters."""
        if len(packets.suback(5, 1, bytes(count))) > self._packet_bytes_max:
            text = (
                f"the answer to {count} filters exceeds the client's Maximum Packet Size; send fewer at once"
            )
            raise PacketError(Reason.PACKET_TOO_LARGE, text)

    # Writing

    def _fail(self, reason: Reason, text: str, events: list[Event]) -> None:
        if self.version == 5 or reason in _REFUSALS_OF_3:
            self.refuse(reason, text)
        self.lose()
        events.append(Closed(reason, text))

    def _write_last(self, encode: Callable[[str], bytes], text: str) -> None:
        """Write the packet that ends the connection: with its text, if the client wants that and can take it."""
        for each in (text, "") if self._wants_reasons else ("",):
            packet = encode(each)
            if len(packet) <= self._packet_bytes_max:
                self._write(packet)
                return

    def _write(self, data: bytes) -> None:
        if self._chunks is None:
            self._chunks = [data]
        else:
            self._chunks.append(data)
