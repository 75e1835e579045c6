"""The client's side of one MQTT connection, without IO: the login, the keep alive, and the cutting of packets."""

from enum import Enum, auto
from typing import Final, Protocol

from node.links.budget import Intake
from node.links.interfaces import LinkContext
from node.links.mqtt.message import MqttMessage
from node.links.mqtt.packets import DISCONNECT, V5, Answer, Connect, read_answer
from node.links.uri import Uri
from node.protocols.mqtt.connection.inbound import read_publish_header
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.wire.fields import Reader, read_varint
from node.protocols.mqtt.wire.packets import FIRST_BYTES, PINGREQ, PacketType, with_length
from node.protocols.mqtt.wire.properties import SERVER_KEEP_ALIVE, SUBSCRIPTION_ID, split_subscription_ids
from node.protocols.mqtt.wire.reasons import PacketError, Reason, protocol_error

LOGIN_TIMEOUT_MS: Final = 15_000
REQUEST_TIMEOUT_MS: Final = 60_000
HEAD_BYTES_MAX: Final = 1 << 17
"""Of a packet without its payload. So much is read of a PUBLISH that is too large."""

_TYPES: Final = tuple(PacketType)
_LOGIN_ANSWERS: Final = (FIRST_BYTES[PacketType.CONNACK], FIRST_BYTES[PacketType.DISCONNECT])
_DUP: Final = 0x08


class Phase(Enum):
    LOGGING_IN = auto()
    OPEN = auto()
    LOGGING_OUT = auto()
    CLOSED = auto()


class ClientEvents(Protocol):
    def on_answer(self, answer: Answer) -> None:
        """The first is the CONNACK that accepts it."""

    def on_message(self, message: MqttMessage) -> None: ...

    def on_end(self, reason: str) -> None:
        """It has closed itself. `reason` is "" after `log_out`."""

    def on_read(self) -> None:
        """All that one event of the socket has brought was reported."""


class MqttClient:
    """It dials at once. What is written leaves with `flush`.

    Attributes:
        pings, pongs: how many PINGREQ it has sent, and how many were answered.
    """

    def __init__(self, context: LinkContext, uri: Uri, connect: Connect, events: ClientEvents) -> None:
        self.uri = uri
        self.version = connect.version
        self.phase = Phase.LOGGING_IN
        self.pings = self.pongs = 0
        self._context = context
        self._events = events
        self._keep_alive_ms = connect.keep_alive_s * 1000
        self._read_ms = self._pinged_ms = context.now_ms()
        self._login_due_ms = context.now_ms() + (
            int(uri.options.get("connection_timeout", 0)) or LOGIN_TIMEOUT_MS
        )
        self._buffer = bytearray()
        self._needed_bytes = 0  # a buffer of no more than this holds no packet
        self._bytes_to_skip = 0  # the rest of a packet that is too large
        self._output: list[bytes] = []
        self._socket = context.dialer.dial(uri, self)
        self._socket.write(connect.encode())
        self.intake = Intake(context.budget, self._follow_intake)

    def write(self, data: bytes) -> None:
        if self.phase is Phase.OPEN:
            self._output.append(data)

    def flush(self) -> None:
        if self._output:
            output, self._output = self._output, []
            self._socket.write(b"".join(output))

    def ping(self) -> None:
        self.pings += 1
        self._pinged_ms = self._context.now_ms()
        self.write(PINGREQ)

    def _follow_intake(self) -> None:
        self._read_ms = self._context.now_ms()
        self._socket.set_reading(is_reading=self.intake.is_reading)

    def tick(self) -> None:
        now_ms, keep_alive_ms = self._context.now_ms(), self._keep_alive_ms
        if self.phase is Phase.LOGGING_IN:
            if now_ms > self._login_due_ms:
                self.end("no login in time: is the broker up, and is this its port for MQTT?")
        elif keep_alive_ms and self.intake.is_reading and now_ms - self._read_ms > 2 * keep_alive_ms:
            self.end(f"no answer for {2 * keep_alive_ms // 1000} s")
        elif keep_alive_ms and now_ms - self._pinged_ms >= keep_alive_ms * 3 // 4:
            self.ping()

    def log_out(self) -> None:
        """The broker closes first. A socket that is closed with unread input is reset, and its last acks are lost."""
        self.write(DISCONNECT)
        self.flush()
        self.intake.expect(0)  # it drops what still comes
        self.intake.request_reading(is_reading=True, needs_answers=True)
        self.intake.after_read()
        self.phase = Phase.LOGGING_OUT

    def close(self) -> None:
        if self.phase is not Phase.CLOSED:
            self.flush()
            self.phase = Phase.CLOSED
            self.intake.close()
            self._socket.close()

    def end(self, reason: str) -> None:
        if (phase := self.phase) is not Phase.CLOSED:
            self.close()
            self._events.on_end("" if phase is Phase.LOGGING_OUT else reason)

    # -- Receiver

    def lost(self, reason: str) -> None:
        self.end(reason)
        self._events.on_read()

    def received(self, data: bytes) -> None:
        self._read_ms = self._context.now_ms()
        if self.phase is Phase.LOGGING_OUT:
            return
        skipped = min(self._bytes_to_skip, len(data))
        self._bytes_to_skip -= skipped
        self._buffer += data[skipped:]
        if len(self._buffer) <= self._needed_bytes:
            return
        self.intake.expect(0)
        try:
            del self._buffer[: self._read(bytes(self._buffer))]
        except PacketError as error:
            self.end(f"the broker breaks the protocol: {error.text}")
        if self.phase is Phase.OPEN:
            self.intake.expect(self._needed_bytes)
        self._events.on_read()
        self.intake.after_read()

    # -- packets

    def _read(self, data: bytes) -> int:
        """Handle all complete packets. Returns the offset after them."""
        offset = self._needed_bytes = 0
        if self.phase is Phase.LOGGING_IN and data[0] not in _LOGIN_ANSWERS:
            self.end("the answer is not MQTT: check the port, and whether it needs mqtts://")
        while self.phase in (Phase.OPEN, Phase.LOGGING_IN):
            length, start = read_varint(data, offset + 1, len(data))
            if length < 0:
                return offset
            first = data[offset]
            kind = _TYPES[first >> 4]
            if length > HEAD_BYTES_MAX and kind is not PacketType.PUBLISH:
                raise protocol_error(f"{kind.name} has {length} bytes")
            is_cut = length > self._context.message_bytes_max + HEAD_BYTES_MAX
            end = start + (HEAD_BYTES_MAX if is_cut else length)
            if end > len(data):
                self._needed_bytes = end - offset - 1
                return offset
            if kind is PacketType.PUBLISH:
                message = self._message(first, Reader(data, start, end))
                if is_cut:
                    message.fault = f"it has {length} bytes, more than message_size_bytes_max"
                    self._bytes_to_skip = max(start + length - len(data), 0)
                self._events.on_message(message)
            else:
                reader = Reader(data, start, end)
                self._on_answer(read_answer(kind, reader, self.version, is_local=self.uri.is_local))
            offset = start + length
        return len(data)

    def _message(self, first: int, reader: Reader) -> MqttMessage:
        """One that Warren would not take from a client has a fault. It would come again after each reconnect."""
        data, start, qos = reader.data, reader.offset, first >> 1 & 3
        if qos == 3:
            raise protocol_error("PUBLISH has QoS 3")
        topic = reader.binary("the topic")
        packet_id = reader.packet_id() if qos else 0
        fields, end, properties_at = data, reader.end, reader.offset
        identifiers: tuple[int, ...] = ()
        try:
            if self.version == V5 and properties_at < end and data[properties_at]:
                encoded = reader.take(reader.varint("the property length"), "the list of properties")
                if SUBSCRIPTION_ID in encoded:
                    identifiers, encoded = split_subscription_ids(encoded)
                    fields = data[start:properties_at] + with_length(encoded)
                    start, end = 0, len(fields)
            _, properties, head, alias = read_publish_header(fields, first & ~_DUP, start, end, self.version)
            fault = "it has a topic alias, which the bridge has not offered" if alias else ""
        except PacketError as error:
            properties, head, fault = b"", Header(topic.decode(errors="replace"), qos), error.text
        if head.expiry_s >= 0:
            head = head._replace(published_ms=self._read_ms)
        body = data[reader.offset if identifiers else properties_at + len(properties) : reader.end]
        return MqttMessage(
            b"",
            b"",
            topic + properties,
            body,
            packet_id,
            is_redelivered=bool(first & _DUP),
            head=head,
            fault=fault,
            identifiers=identifiers,
        )

    def _on_answer(self, answer: Answer) -> None:
        if answer.kind is PacketType.DISCONNECT:
            hint = ": does another client have its client-id?" * (answer.reason == Reason.SESSION_TAKEN_OVER)
            self.end(f"the broker has ended the connection: {answer.text}{hint}")
        elif answer.kind is PacketType.PINGRESP:
            self.pongs += 1
        elif self.phase is Phase.OPEN:
            if answer.kind is PacketType.CONNACK:
                raise protocol_error("a second CONNACK")
            self._events.on_answer(answer)
        elif answer.reason == Reason.UNSUPPORTED_PROTOCOL_VERSION:
            cure = 'protocol-version to "3.1.1"' if self.version == V5 else "try-private to false"
            self.end(f"the login is refused: {answer.text}; set {cure}")
        elif answer.is_refusal:
            self.end(f"the login is refused: {answer.text}")
        else:
            self.phase = Phase.OPEN
            self._keep_alive_ms = answer.values.get(SERVER_KEEP_ALIVE, 0) * 1000 or self._keep_alive_ms
            self._events.on_answer(answer)
