"""The client's side of one MQTT connection, without IO: the login, the keep alive, and the cutting of packets."""

from typing import Final, Protocol

from node.links.connection import LinkConnection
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

HEAD_BYTES_MAX: Final = 1 << 17
"""Of a packet without its payload. So much is read of a PUBLISH that is too large."""

_TYPES: Final = tuple(PacketType)
_LOGIN_ANSWERS: Final = (FIRST_BYTES[PacketType.CONNACK], FIRST_BYTES[PacketType.DISCONNECT])
_DUP: Final = 0x08


class ClientEvents(Protocol):
    def on_answer(self, answer: Answer) -> None:
        """The first is the CONNACK that accepts it."""

    def on_message(self, message: MqttMessage) -> None: ...

    def on_end(self, reason: str) -> None:
        """It has closed itself. `reason` is "" after `log_out`."""

    def on_read(self) -> None:
        """All that one event of the socket has brought was reported."""


class MqttClient(LinkConnection):
    """What is written leaves with `flush`.

    Attributes:
        is_open: it has logged in, and has neither logged out nor closed.
        pings, pongs: how many PINGREQ it has sent, and how many were answered.
    """

    protocol, sign_of_life = "MQTT", "answer"

    def __init__(self, context: LinkContext, uri: Uri, connect: Connect, events: ClientEvents) -> None:
        super().__init__(context, uri)
        self.version = connect.version
        self.is_open = self._is_logging_out = False
        self.pings = self.pongs = 0
        self._events = events
        self._keep_alive_ms = connect.keep_alive_s * 1000
        self._pinged_ms = context.now_ms()
        self._buffer = bytearray()
        self._needed_bytes = 0  # a buffer of no more than this holds no packet
        self._bytes_to_skip = 0  # the rest of a packet that is too large
        self._output: list[bytes | memoryview] = []
        self._socket.write(connect.encode())

    def write(self, data: bytes | memoryview) -> None:
        if self.is_open:
            self._output.append(data)

    def flush(self) -> None:
        if self._output:
            output, self._output = self._output, []
            self._socket.write(b"".join(output))

    def ping(self) -> None:
        self.pings += 1
        self._pinged_ms = self.context.now_ms()
        self.write(PINGREQ)

    def tick(self) -> None:
        """It pings however much it writes, because a broker sends no heartbeats of its own."""
        super().tick()
        if self.is_open and 0 < self._keep_alive_ms * 3 // 4 <= self.context.now_ms() - self._pinged_ms:
            self.ping()

    def log_out(self) -> None:
        """The broker closes first. A socket that is closed with unread input is reset, and its last acks are lost."""
        self.write(DISCONNECT)
        self.flush()
        self.intake.expect(0)  # it drops what still comes
        self.intake.request_reading(is_reading=True, needs_answers=True)
        self.intake.after_read()
        self.is_open, self._is_logging_out = False, True

    def _send_close(self) -> None:
        self.flush()
        self.is_open = False

    def fail(self, reason: str) -> None:
        if not self.is_closed:
            self.close()
            self._events.on_end("" if self._is_logging_out else reason)

    # -- Receiver

    def lost(self, reason: str) -> None:
        self.fail(reason)
        self._events.on_read()

    def received(self, data: bytes) -> None:
        self._read_ms = self.context.now_ms()
        if self._is_logging_out:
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
            self.fail(f"the broker breaks the protocol: {error.text}")
        if self.is_open:
            self.intake.expect(self._needed_bytes)
        self._events.on_read()
        self.intake.after_read()

    # -- packets

    def _read(self, data: bytes) -> int:
        """Handle all complete packets. Returns the offset after them."""
        offset = self._needed_bytes = 0
        if not self._is_logged_in and data[0] not in _LOGIN_ANSWERS:
            self.fail("the answer is not MQTT: check the port, and whether it needs mqtts://")
        while not (self.is_closed or self._is_logging_out):
            length, start = read_varint(data, offset + 1, len(data))
            if length < 0:
                return offset
            first = data[offset]
            kind = _TYPES[first >> 4]
            if length > HEAD_BYTES_MAX and kind is not PacketType.PUBLISH:
                raise protocol_error(f"{kind.name} has {length} bytes")
            is_cut = length > self.context.message_bytes_max + HEAD_BYTES_MAX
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
            self.fail(f"the broker has ended the connection: {answer.text}{hint}")
        elif answer.kind is PacketType.PINGRESP:
            self.pongs += 1
        elif self.is_open:
            if answer.kind is PacketType.CONNACK:
                raise protocol_error("a second CONNACK")
            self._events.on_answer(answer)
        elif answer.reason == Reason.UNSUPPORTED_PROTOCOL_VERSION:
            cure = 'protocol-version to "3.1.1"' if self.version == V5 else "try-private to false"
            self.fail(f"the login is refused: {answer.text}; set {cure}")
        elif answer.is_refusal:
            self.fail(f"the login is refused: {answer.text}")
        else:
            self.is_open = self._is_logged_in = True
            self._keep_alive_ms = answer.values.get(SERVER_KEEP_ALIVE, 0) * 1000 or self._keep_alive_ms
            self._read_idle_ms = 2 * self._keep_alive_ms
            self._events.on_answer(answer)
