"""The server's side of one connection: bytes become events, replies become bytes (AMQP 2.2.4, 4.2.2 to 4.2.7).

A `Connection` owns its channels. It answers a SoftError with channel.close, and a HardError with connection.close. It
does no IO and knows no queue. Whatever a client sends, `receive_data` raises nothing.
"""

from dataclasses import replace
from typing import Final

from node.connection.lifecycle import (
    CLOSED,
    CLOSING,
    ENDED_STATES,
    ENDING_STATES,
    HANDSHAKE,
    LOGGING_IN,
    OPEN,
    ConnectionClosed,
    Login,
    ProtocolConnection,
)
from node.errors import (
    AccessRefused,
    AmqpError,
    ChannelError,
    FrameError,
    HardError,
    NotAllowed,
    UnexpectedFrame,
)
from node.limits import (
    CLOSE_TIMEOUT_MS,
    ERROR_CLOSE_DELAY_MS,
    FRAME_MAX_BYTES_DEFAULT,
    INITIAL_FRAME_MAX_BYTES,
    NEVER_MS,
)
from node.message.channel_events import ChannelClosed
from node.message.content_header import frame_fault, frame_snippet
from node.message.field_types import Table
from node.protocols.amqp091.connection import handshake, states
from node.protocols.amqp091.connection.channel import Channel, ChannelsShared
from node.protocols.amqp091.connection.events import ChannelOpened, Event, Events, NewSecret, Open
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.connection.states import EXPECTED_METHODS, ChannelState, HandshakeState
from node.protocols.amqp091.wire.body_frames import body_channel, take_payloads
from node.protocols.amqp091.wire.codec import scan
from node.protocols.amqp091.wire.link_methods import ORIGINALS_CAPABILITY
from node.protocols.amqp091.wire.methods import (
    ConnectionClose,
    ConnectionCloseOk,
    ConnectionOpen,
    ConnectionOpenOk,
    ConnectionStartOk,
    ConnectionTuneOk,
    ConnectionUpdateSecret,
    Method,
    decode_method,
    method_frame,
)
from node.protocols.amqp091.wire.scan_items import ACK, BODY, ERROR, HEADER, HEARTBEAT, METHOD, PUBLISH, Item

FRAME_TYPES: Final = {METHOD: 1, PUBLISH: 1, ACK: 1, HEADER: 2, BODY: 3, HEARTBEAT: 8}
"""The first octet of a frame, by the kind of item that `scan` makes of the frame."""
_CHANNEL_ITEM_KINDS: Final = frozenset((METHOD, PUBLISH, ACK, HEADER, BODY))
_FRAME_HEAD_BYTES: Final = 7
_FRAMES_SCANNED_MAX: Final = 4


class Connection(ProtocolConnection[Event]):
    """The protocol state of one client connection.

    Args:
        certified_user: the user in the client's certificate; "": TLS without a certificate; None: no TLS.

    Attributes:
        channels: by number, except those that the client has closed.
        frame_max, channel_max, heartbeat_s: as negotiated; 0: none.
        amqp10_headroom_bytes: the part of a link's frames that only the original of an AMQP 1.0 message may fill.
        client_properties, capabilities, mechanism: from start-ok; empty until Login.
    """

    __slots__ = (
        "_certified_user",
        "_options",
        "_run_bytes_max",
        "_shared",
        "amqp10_headroom_bytes",
        "capabilities",
        "channel_max",
        "channels",
        "client_properties",
        "frame_max",
        "heartbeat_s",
        "mechanism",
        "step",
    )  # fmt: skip

    heartbeat_frame = b"\x08\x00\x00\x00\x00\x00\x00\xce"

    def __init__(self, options: AmqpOptions, now_ms: int, certified_user: str | None = None) -> None:
        super().__init__(now_ms)
        self.step = HandshakeState.HANDSHAKE
        self.frame_max = INITIAL_FRAME_MAX_BYTES
        self.channel_max = options.channel_max
        self.heartbeat_s = self.amqp10_headroom_bytes = 0
        self.client_properties: Table = {}
        self.capabilities: Table = {}
        self.mechanism = ""
        self._options = options
        self._certified_user = certified_user
        self._shared = ChannelsShared(options.message_size_bytes_max, self._chunks)
        self.channels, self._gathered = self._shared.channels, self._shared.confirming
        # So a run of several messages never has one that is too large: only single ones need the check.
        self._run_bytes_max = min(options.run_bytes_max, options.message_size_bytes_max)

    # What the channels add to the connection

    @property
    def due_ms(self) -> int:
        return min(super().due_ms, next(iter(self._shared.leaving.values()), NEVER_MS))

    @property
    def arrived_bytes(self) -> int:
        return self._buffer.size_bytes + self._shared.budget.used_bytes

    @property
    def partial_bytes(self) -> int:
        """The full size of all partly received messages, or the buffered part of a small one."""
        # The part of a frame that is in the buffer is nearly always part of those messages.
        buffered, assembling = self._buffer.size_bytes, self._shared.budget.partial_bytes
        return max(buffered, assembling) if buffered else assembling

    def tick(self, now_ms: int) -> Events:
        late = [
            each for each, due_ms in self._shared.leaving.items() if now_ms >= due_ms and self.state is OPEN
        ]
        for channel in late:
            channel.finish()
        return [*map(ChannelClosed, late), *super().tick(now_ms)]

    def _write_gathered(self) -> None:
        """Confirms come last in the output of a turn: a basic.return goes before its confirm."""
        for confirms in self._shared.confirming:
            if frames := confirms.frames():
                self._chunks.append(frames)
        self._shared.confirming.clear()

    # For the session

    def login_accepted(self) -> None:
        """Accept a Login. To reject it, call `fail` with AccessRefused."""
        if self.state is LOGGING_IN:
            self._write(handshake.tune(self._options))
            self.step = HandshakeState.TUNING
            self._enter(HANDSHAKE)

    def open_accepted(self) -> None:
        """Accept an Open. To reject it, call `fail`."""
        if self.state is LOGGING_IN:
            self._write(ConnectionOpenOk())
            self.step, self._heartbeats.received_ms = HandshakeState.RUNNING, self.now_ms
            self._enter(OPEN)

    def send(self, channel: int, method: Method) -> None:
        """Send a method, unless its channel or the connection has ended."""
        if channel == 0:
            if self.state not in ENDED_STATES:
                self._write(method)
        elif channel in self.channels:
            self.channels[channel].send(method)

    # Reading

    def _parse_handshake(self, data: bytes, offset: int, events: Events) -> int:
        """One frame at a time: the next may be larger than is allowed yet."""
        if self.step is HandshakeState.HANDSHAKE:
            return self._read_protocol_header(data, events)
        items, size_bytes = scan(data[offset : frame_end(data, offset)], self.frame_max, self._run_bytes_max)
        for item in items:
            try:
                self._receive_without_channel(item, events)
            except AmqpError as error:
                self._refuse(item, error, events)
        if size_bytes or self._discards_input:
            return offset + size_bytes
        self._buffer.keep(data[offset:], frame_end(data, offset) - offset)
        return len(data)

    def _read_protocol_header(self, data: bytes, events: Events) -> int:
        header = data[: len(handshake.PROTOCOL_HEADER)]
        if handshake.is_wrong_header(header):
            self._shared.write(handshake.PROTOCOL_HEADER)
            self.lose()
            events.append(ConnectionClosed(handshake.describe_wrong_header(header)))
        elif len(header) < len(handshake.PROTOCOL_HEADER):
            self._buffer.keep(header)
        else:
            self._shared.write(handshake.start_frame(self._options, is_certified=bool(self._certified_user)))
            self.step = HandshakeState.STARTING
        return len(header)

    def _resume(self, data: bytes, events: Events) -> bytes:
        """The frames of a large body are not joined and cut again: its message takes views of what was read."""
        buffer = self._buffer
        channel = (
            self.channels.get(body_channel(buffer.pieces[0])) if self._shared.budget.partial_bytes else None
        )
        if channel is None:
            return buffer.take(data)
        payloads, rest = take_payloads(buffer, data, channel.missing_body_bytes, self.frame_max)
        if payloads:
            self._shared.now_ms = self.now_ms
            try:
                channel.receive_content(BODY, payloads, events)
            except AmqpError as error:
                self._refuse((BODY, channel.number, b""), error, events)
        return rest

    def _read(self, data: bytes, events: Events) -> None:
        self._shared.now_ms = self.now_ms
        items, offset = scan(data, self.frame_max, self._run_bytes_max)
        channels = self.channels
        for item in items:
            try:
                if item[1] in channels and item[0] in _CHANNEL_ITEM_KINDS and self.state is OPEN:
                    channels[item[1]].receive(item, events)
                else:
                    self._receive_without_channel(item, events)
            except AmqpError as error:
                self._refuse(item, error, events)
        if offset < len(data) and not self._discards_input:
            rest = data[offset:]
            self._buffer.keep(rest, needed_bytes(rest))

    def _refuse_early_bytes(self, events: Events) -> None:
        self._leave(self._unexpected_method_error(), events)

    def _unexpected_method_error(self, *ids: int) -> ChannelError:
        return ChannelError(f"unexpected method in connection state {self.step.value}", *ids)

    def _receive_without_channel(self, item: Item, events: Events) -> None:
        """Handle an item that is for no open channel."""
        if item[0] == ERROR:
            raise AmqpError.by_reply_code[item[2]](item[3])
        if item[1] == 0:
            self._receive_control(item, events)
        elif self.state is OPEN and item[0] != HEARTBEAT:
            self._open_channel(item, events)
        elif self.state not in ENDING_STATES:
            raise unexpected_frame_error(item)

    def _refuse(self, item: Item, error: AmqpError, events: Events) -> None:
        """Close the channel of an item, or the connection."""
        error.drop_traceback()
        if item[1] in self.channels and not isinstance(error, HardError):
            self.channels[item[1]].leave(error, events)
        else:
            self._leave(error, events)
        if item[0] == ERROR:  # framing is lost: the client's close-ok would not be found
            self._discard_input()
            if self.state is CLOSING:
                self._enter(CLOSING, ERROR_CLOSE_DELAY_MS)

    def _open_channel(self, item: Item, events: Events) -> None:
        """Handle a frame on a channel that is not open: only channel.open is valid."""
        number = item[1]
        if item[0] in (HEADER, BODY):
            msg = "expected method frame, got non method frame instead"
            raise UnexpectedFrame(msg)
        if item[0] != METHOD or item[2] != states.CHANNEL_OPEN:
            msg = "expected 'channel.open'"
            raise ChannelError(msg, *method_ids_of(item))
        if self.channel_max and len(self.channels) >= self.channel_max:
            msg = (
                f"number of channels opened ({len(self.channels)}) "
                f"has reached the negotiated channel_max ({self.channel_max})"
            )
            raise NotAllowed(msg)  # of no method, as in RabbitMQ
        decode_method(item[2], item[3])
        channel = self.channels[number] = Channel(number, self._shared)
        events.append(ChannelOpened(channel, self._shared.leaving_by_number.get(number)))

    # Channel 0

    def _receive_control(self, item: Item, events: Events) -> None:
        """Handle a frame on channel 0. A connection that is ending ignores all but close and close-ok."""
        if item[0] == METHOD and item[2] == states.CLOSE and self.state is not CLOSED:
            decode_method(item[2], item[3])
            self._closed_by_client(events)
        elif self.state in ENDING_STATES:
            if item[0] == METHOD and item[2] == states.CLOSE_OK and self.state is CLOSING:
                self.lose()
        elif item[0] == HEARTBEAT:
            if item[2]:
                raise FrameError(frame_fault(FRAME_TYPES[HEARTBEAT], item[2], "unknown_frame"))
        elif item[0] in (HEADER, BODY):
            raise unexpected_frame_error(item)
        elif item[0] == METHOD and item[2] == EXPECTED_METHODS[self.step]:
            self._take_step(decode_method(item[2], item[3]), events)
        else:
            raise self._unexpected_method_error(*method_ids_of(item))

    def _take_step(self, method: Method, events: Events) -> None:
        if isinstance(method, ConnectionStartOk):
            self._start_ok(method, events)
        elif isinstance(method, ConnectionTuneOk):
            self._tune_ok(method)
        elif isinstance(method, ConnectionOpen):
            events.append(Open(method.virtual_host))
            self.step = HandshakeState.OPENED
            self._enter(LOGGING_IN)
        elif isinstance(method, ConnectionUpdateSecret):
            events.append(NewSecret(method.new_secret))

    def _start_ok(self, start_ok: ConnectionStartOk, events: Events) -> None:
        user, password = handshake.credentials(
            self._options, start_ok.mechanism, start_ok.response, self._certified_user
        )
        self.mechanism = start_ok.mechanism
        self.client_properties = start_ok.client_properties
        capabilities = start_ok.client_properties.get("capabilities")
        self.capabilities = capabilities if isinstance(capabilities, dict) else {}
        if ORIGINALS_CAPABILITY in self.capabilities and self._options.frame_max:
            self._raise_frame_max(self._options.frame_max)
        events.append(Login(start_ok.mechanism, user, password))
        self.step = HandshakeState.SECURING
        self._enter(LOGGING_IN)

    def _raise_frame_max(self, frame_max: int) -> None:
        self.amqp10_headroom_bytes = FRAME_MAX_BYTES_DEFAULT
        self._options = replace(self._options, frame_max=frame_max + self.amqp10_headroom_bytes)
        self._run_bytes_max = min(self._run_bytes_max, frame_max)
        self._shared.budget.limit_headers(frame_max)

    def _tune_ok(self, tune_ok: ConnectionTuneOk) -> None:
        handshake.check_tune_ok(self._options, tune_ok)
        self.frame_max = tune_ok.frame_max
        self.channel_max, self.heartbeat_s = tune_ok.channel_max, tune_ok.heartbeat
        self._heartbeats.begin(tune_ok.heartbeat * 1000, self.now_ms, send_ms=tune_ok.heartbeat * 1000)
        self.step = HandshakeState.OPENING

    # Ending

    def _closed_by_client(self, events: Events) -> None:
        """The receiver of close-ok closes the socket (AMQP 2.2.4)."""
        self.client_closes_first = True
        self._discard_input()
        if self.state is CLOSING:  # both have closed at once
            self._close(None)
        else:
            self._leave(None, events)

    def _write_close_frames(self, error: AmqpError | None) -> int:
        """A refused login gets no reason, and a 403 only if the client has the capability for that."""
        if self.step is HandshakeState.HANDSHAKE:  # no method may go before connection.start
            return 0
        if self.step is HandshakeState.SECURING and isinstance(error, AccessRefused):
            if self.capabilities.get("authentication_failure_close") is not True:
                self._discard_input()
                return ERROR_CLOSE_DELAY_MS
            error = AccessRefused(
                f"Login was refused using authentication mechanism {self.mechanism}. "
                "For details see the broker logfile."
            )
        self._write_gathered()
        if error is not None:
            self._write(ConnectionClose(error.reply_code, error.reply_text, error.class_id, error.method_id))
        if self.client_closes_first:
            self._write(ConnectionCloseOk())
            return 0
        return ERROR_CLOSE_DELAY_MS if self._discards_input else CLOSE_TIMEOUT_MS

    def _release(self) -> None:
        for channel in [*self.channels.values(), *self._shared.leaving]:
            channel.end(ChannelState.CLOSED)
        self.channels.clear()

    def _write(self, method: Method) -> None:
        self._shared.write(method_frame(0, method))


def needed_bytes(data: bytes) -> int:
    """How many bytes must be there until the first incomplete frame is complete."""
    offset = 0
    for _ in range(_FRAMES_SCANNED_MAX):
        end = frame_end(data, offset)
        if end > len(data):
            return end
        offset = end
    return len(data) + 1


def frame_end(data: bytes, offset: int) -> int:
    """The offset after the frame at `offset`. If not even its first 7 bytes are there, the offset after those."""
    body = offset + _FRAME_HEAD_BYTES
    if body > len(data):
        return body
    return body + int.from_bytes(data[offset + 3 : body], "big") + 1


def unexpected_frame_error(item: Item) -> UnexpectedFrame:
    if item[0] == METHOD:
        payload = item[2].to_bytes(4, "big") + item[3]
    elif item[0] in (HEADER, BODY, HEARTBEAT):
        payload = item[2]
    else:
        payload = b""
    return UnexpectedFrame(f"type {FRAME_TYPES[item[0]]}, {frame_snippet(payload)}")


def method_ids_of(item: Item) -> tuple[int, int]:
    method_id = {PUBLISH: states.BASIC_PUBLISH, ACK: states.BASIC_ACK}.get(item[0])
    if method_id is None:
        assert item[0] == METHOD, "the other kinds are no methods"
        method_id = item[2]
    return method_id >> 16, method_id & 0xFFFF
