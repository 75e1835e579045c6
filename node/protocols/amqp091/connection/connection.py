"""The server's side of one connection: bytes become events, replies become bytes (AMQP 2.2.4, 4.2.2 to 4.2.7).

A `Connection` owns its channels. It answers a SoftError with channel.close, and a HardError with connection.close. It
does no IO and knows no queue. Whatever a client sends, `receive_data` raises nothing.
"""

from node.connection.heartbeats import Heartbeats
from node.connection.receive_buffer import ReceiveBuffer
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
    HANDSHAKE_TIMEOUT_MS,
    INITIAL_FRAME_MAX_BYTES,
    LEAVING_TIMEOUT_MS,
    NEVER_MS,
    SILENT_CLOSE_MS,
    UNREAD_BYTES_MAX,
)
from node.message.channel_events import ChannelClosed
from node.message.content_header import frame_fault
from node.message.field_types import Table
from node.protocols.amqp091.connection import handshake, states
from node.protocols.amqp091.connection.channel import Channel, ChannelsShared, CloseReason
from node.protocols.amqp091.connection.events import (
    ChannelOpened,
    ConnectionClosed,
    ConnectionClosing,
    Event,
    Login,
    NewSecret,
    Open,
)
from node.protocols.amqp091.connection.frame_ends import frame_end, needed_bytes
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.connection.states import (
    CONNECTION_STEPS,
    ENDED,
    IGNORING,
    WAITING,
    ChannelState,
    ConnectionState,
)
from node.protocols.amqp091.connection.unexpected_frames import FRAME_TYPES, method_of, unexpected
from node.protocols.amqp091.wire.codec import scan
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
from node.protocols.amqp091.wire.scan_items import BODY, ERROR, HEADER, HEARTBEAT, METHOD, Item

HEARTBEAT_FRAME = b"\x08\x00\x00\x00\x00\x00\x00\xce"
_RUNNING, _CLOSED = ConnectionState.RUNNING, ConnectionState.CLOSED  # enum attribute access is slow
_STREAMING = (ConnectionState.RUNNING, ConnectionState.LEAVING, ConnectionState.CLOSING)
_HEARTBEATING = (ConnectionState.OPENED, ConnectionState.RUNNING, ConnectionState.LEAVING)
"""The states in which the server sends heartbeats."""


class Connection:
    """The protocol state of one client connection.

    After each call, take the output with `data_to_send`. When `closing` is true, flush it and close the socket.

    Args:
        certified_user: the user in the client's certificate; "": TLS without a certificate; None: no TLS.

    Attributes:
        channels: by number, except those that the client has closed.
        frame_max, channel_max: as negotiated; 0: no limit.
        client_properties, capabilities, mechanism: from start-ok; empty until Login.
        client_closes_first: the server has sent close-ok, whose receiver closes the socket (AMQP 2.2.4).
        reading_paused: the node does not read the socket, so missed heartbeats do not count.
    """

    __slots__ = (
        "_buffer",
        "_certified_user",
        "_close_reason",
        "_deadline_ms",
        "_discards_input",
        "_heartbeats",
        "_options",
        "_run_bytes_max",
        "_shared",
        "capabilities",
        "channel_max",
        "channels",
        "client_closes_first",
        "client_properties",
        "frame_max",
        "mechanism",
        "reading_paused",
        "state",
    )  # fmt: skip

    def __init__(self, options: AmqpOptions, certified_user: str | None = None) -> None:
        self.state = ConnectionState.HANDSHAKE
        self.frame_max = INITIAL_FRAME_MAX_BYTES
        self.channel_max = options.channel_max
        self.client_properties: Table = {}
        self.capabilities: Table = {}
        self.mechanism = ""
        self.reading_paused = False
        self.client_closes_first = False
        self._options = options
        self._certified_user = certified_user
        self._shared = ChannelsShared(options.message_size_bytes_max)
        self.channels = self._shared.channels
        # So a run of several messages never has one that is too large: only single ones need the check.
        self._run_bytes_max = min(options.run_bytes_max, options.message_size_bytes_max)
        self._buffer = ReceiveBuffer(needed_bytes)
        self._close_reason: CloseReason | None = None
        self._discards_input = False
        self._heartbeats = Heartbeats()
        self._deadline_ms = 0  # when the present state times out; 0: not set yet

    # For the shell, through the session

    @property
    def closing(self) -> bool:
        """True: close the socket when the output has gone."""
        return self.state is _CLOSED

    @property
    def due_ms(self) -> int:
        """When to call `tick` next."""
        due_ms = self._deadline_ms
        if self.state in _HEARTBEATING:
            due_ms = min(due_ms, self._heartbeats.due_ms)
        first_ms = next(iter(self._shared.leaving.values()), NEVER_MS)  # the earliest of a closing channel
        return min(due_ms, first_ms)

    @property
    def heartbeat_s(self) -> int:
        """The interval of heartbeats as negotiated; 0: none."""
        return self._heartbeats.interval_ms // 1000

    @property
    def has_output(self) -> bool:
        """Whether there is anything to send, or the socket is to be closed."""
        return bool(self._shared.chunks or self._shared.confirming) or self.state is _CLOSED

    @property
    def arrived_bytes(self) -> int:
        return self._buffer.size_bytes + self._shared.budget.used_bytes

    @property
    def partial_bytes(self) -> int:
        """The full size of all partly received messages, or the buffered part of a small one."""
        # The part of a frame that is in the buffer is nearly always part of those messages.
        buffered, assembling = self._buffer.size_bytes, self._shared.budget.partial_bytes
        return max(buffered, assembling) if buffered else assembling

    def receive_data(self, data: bytes, now_ms: int) -> list[Event]:
        """Parse bytes from the client into events, in order. `now_ms` is monotonic.

        While a Login or Open event is unanswered, bytes are buffered: after the answer, call this again with b"".
        """
        events: list[Event] = []
        shared, buffer = self._shared, self._buffer
        shared.now_ms = now_ms
        if data:
            self._heartbeats.received_ms = now_ms
        if buffer.size_bytes or self.state is not _RUNNING:
            self._advance(now_ms)
            buffer.add(data)
            self._read(events)
        else:  # the fast path, without the buffer
            self._stream(data, events)
        return events

    def tick(self, now_ms: int) -> list[Event]:
        """Send a heartbeat if one is due, and end the connection or a channel if the client was silent for too long.

        The session calls this once at the beginning, and then each time that `due_ms` is reached.
        """
        self._advance(now_ms)
        events: list[Event] = []
        if now_ms >= self._deadline_ms:
            self._on_deadline(events)
        elif self.state is ConnectionState.RUNNING:
            self._end_late_channels(events)
            self._drop_if_silent(events)
        if self.state in _HEARTBEATING and self._heartbeats.is_due(now_ms):
            self._shared.write(HEARTBEAT_FRAME)
        return events

    def data_to_send(self) -> list[bytes]:
        """All output since the last call, in order; pending confirms come last."""
        chunks = self._shared.drain()
        if chunks:
            self._heartbeats.sent_ms = self._shared.now_ms
        return chunks

    def lose(self) -> None:
        """The socket is gone: stop input and output, and emit no event."""
        self._end(ConnectionState.CLOSED)

    # For the session

    def login_accepted(self, user: str) -> None:
        assert user, "the session checks the user"
        if self.state is ConnectionState.SECURING:
            self._write(handshake.tune(self._options))
            self.state = ConnectionState.TUNING

    def login_refused(self) -> None:
        """Reject a Login. The client gets no reason, and a 403 only if it has the capability for that."""
        if self.state is not ConnectionState.SECURING:
            return
        if self.capabilities.get("authentication_failure_close") is True:
            self._close(
                AccessRefused(
                    f"Login was refused using authentication mechanism {self.mechanism}. "
                    "For details see the broker logfile."
                )
            )
        else:
            self._discard_input()

    def open_accepted(self) -> None:
        """Accept an Open. To reject it, call `fail`."""
        if self.state is ConnectionState.OPENED:
            self._write(ConnectionOpenOk())
            self.state = ConnectionState.RUNNING
            self._deadline_ms = NEVER_MS

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        """Take no more methods, and emit no event. Close with an error at `finish`, or at the deadline.

        A connection that is already leaving keeps its reason, and one that is not open yet closes at once.
        """
        if self.state is _RUNNING:
            self._close_reason = CloseReason(error, client_sent_close=False)
            self.state = ConnectionState.LEAVING
        if self.state is ConnectionState.LEAVING:
            self._deadline_ms = min(self._deadline_ms, deadline_ms)
        else:
            self.fail(error)

    @property
    def is_leaving(self) -> bool:
        """Whether the connection waits for `finish`."""
        return self.state is ConnectionState.LEAVING

    def finish(self) -> None:
        """The reply to ConnectionClosing: all earlier events are answered."""
        close_reason = self._close_reason
        if self.state is not ConnectionState.LEAVING or close_reason is None:
            return
        if close_reason.error is not None:
            self._close(close_reason.error)
            return
        self._flush_confirms()
        self._send_close_ok()

    def fail(self, error: AmqpError) -> None:
        """Close the connection with an error, and emit no event."""
        if self.state not in ENDED:
            self._close(error)

    def send(self, channel: int, method: Method) -> None:
        """Send a method, unless its channel or the connection has ended."""
        if channel == 0:
            if self.state not in ENDED:
                self._write(method)
        elif channel in self.channels:
            self.channels[channel].send(method)

    # Reading

    def _advance(self, now_ms: int) -> None:
        self._shared.now_ms = now_ms
        if not self._deadline_ms:
            self._deadline_ms = now_ms + HANDSHAKE_TIMEOUT_MS

    def _read(self, events: list[Event]) -> None:
        """Parse as much of the buffer as the state allows."""
        while self.state not in WAITING:
            data = self._buffer.take()
            if not data or self._discards_input:
                return
            if self.state is ConnectionState.HANDSHAKE:
                offset = self._read_header(data, events)
            elif self.state in _STREAMING:
                self._stream(data, events)
                return
            else:
                # One frame at a time: what follows may have to wait, or may be larger than is allowed yet.
                items, offset = scan(data[: frame_end(data, 0)], self.frame_max, self._run_bytes_max)
                for item in items:
                    self._receive(item, events)
            self._buffer.put_back(data, offset)
            if not offset:
                return
        if self._buffer.size_bytes > UNREAD_BYTES_MAX:
            self._leave_with_error(
                ChannelError(f"unexpected method in connection state {self.state.value}"), 0, events
            )

    def _stream(self, data: bytes, events: list[Event]) -> None:
        """Parse all complete frames, and buffer the rest."""
        items, offset = scan(data, self.frame_max, self._run_bytes_max)
        for item in items:
            self._receive(item, events)
        if offset < len(data):
            self._buffer.put_back_incomplete(data, offset)

    def _read_header(self, data: bytes, events: list[Event]) -> int:
        """Consume the protocol header. Returns the number of bytes consumed, 0 if it is incomplete."""
        header = data[: len(handshake.HEADER)]
        if handshake.is_wrong_header(header):
            self._shared.write(handshake.HEADER)
            self._abort(handshake.describe_header(header), events)
            return len(data)
        if len(header) < len(handshake.HEADER):
            return 0
        self._shared.write(handshake.start_frame(self._options, is_certified=bool(self._certified_user)))
        self.state = ConnectionState.STARTING
        return len(header)

    def _receive(self, item: Item, events: list[Event]) -> None:
        number = item[1]
        try:
            if item[0] == ERROR:
                raise AmqpError.by_reply_code[item[2]](item[3])
            if number == 0:
                self._receive_control(item, events)
            elif self.state is _RUNNING:
                channel = self.channels.get(number)
                if item[0] == HEARTBEAT:
                    raise unexpected(item)
                if channel is not None:
                    channel.receive(item, events)
                else:
                    self._open_channel(item, events)
            elif self.state not in IGNORING:
                raise unexpected(item)
        except AmqpError as error:
            self._leave_with_error(error, number, events)
            if item[0] == ERROR:
                # Framing is lost: the client's close-ok would not be found.
                self._discards_input = True
                if self.state is ConnectionState.CLOSING:
                    self._discard_input()

    def _open_channel(self, item: Item, events: list[Event]) -> None:
        """Handle a frame on a channel that is not open: only channel.open is valid."""
        number = item[1]
        if item[0] in (HEADER, BODY):
            msg = "expected method frame, got non method frame instead"
            raise UnexpectedFrame(msg)
        if item[0] != METHOD or item[2] != states.CHANNEL_OPEN:
            msg = "expected 'channel.open'"
            raise ChannelError(msg, *method_of(item))
        if self.channel_max and len(self.channels) >= self.channel_max:
            msg = (
                f"number of channels opened ({len(self.channels)}) "
                f"has reached the negotiated channel_max ({self.channel_max})"
            )
            raise NotAllowed(msg)  # of no method, as in RabbitMQ
        decode_method(item[2], item[3])
        channel = self.channels[number] = Channel(number, self._shared)
        events.append(ChannelOpened(channel, self._shared.last_leaving.get(number)))

    # Channel 0

    def _receive_control(self, item: Item, events: list[Event]) -> None:
        """Handle a frame on channel 0. A closing connection ignores all that CONNECTION_STEPS does not list."""
        if item[0] == HEARTBEAT:
            if item[2] and self.state not in IGNORING:
                raise FrameError(frame_fault(FRAME_TYPES[HEARTBEAT], item[2], "unknown_frame"))
            return
        if item[0] in (HEADER, BODY) and self.state not in IGNORING:
            raise unexpected(item)
        follows = CONNECTION_STEPS[self.state].get(item[2]) if item[0] == METHOD else None
        if follows is None or item[0] != METHOD:
            if self.state not in IGNORING:
                msg = f"unexpected method in connection state {self.state.value}"
                raise ChannelError(msg, *method_of(item))
            return
        method = decode_method(item[2], item[3])
        if isinstance(method, ConnectionStartOk):
            self._start_ok(method, events)
        elif isinstance(method, ConnectionTuneOk):
            self._tune_ok(method)
        elif isinstance(method, ConnectionOpen):
            events.append(Open(method.virtual_host))
        elif isinstance(method, ConnectionClose):
            self._closed_by_client(method, events)
        elif isinstance(method, ConnectionCloseOk):
            self._end(ConnectionState.CLOSED)
        elif isinstance(method, ConnectionUpdateSecret):
            events.append(NewSecret(method.new_secret))
        self.state = follows

    def _start_ok(self, start_ok: ConnectionStartOk, events: list[Event]) -> None:
        user, password = handshake.credentials(
            self._options, start_ok.mechanism, start_ok.response, self._certified_user
        )
        self.mechanism = start_ok.mechanism
        self.client_properties = start_ok.client_properties
        capabilities = start_ok.client_properties.get("capabilities")
        self.capabilities = capabilities if isinstance(capabilities, dict) else {}
        events.append(Login(start_ok.mechanism, user, password))

    def _tune_ok(self, tune_ok: ConnectionTuneOk) -> None:
        handshake.check_tune_ok(self._options, tune_ok)
        self.frame_max = tune_ok.frame_max
        self.channel_max = tune_ok.channel_max
        self._heartbeats.begin(tune_ok.heartbeat * 1000, self._shared.now_ms)

    def _closed_by_client(self, close: ConnectionClose, events: list[Event]) -> None:
        if self.state is ConnectionState.CLOSING:  # both have closed at once
            self._send_close_ok()
        elif self._close_reason is not None:
            self._close_reason.client_sent_close = True
        else:
            reason = f"closed by the client: {close.reply_code} {close.reply_text}"
            self._leave(None, reason, events)
        self._discards_input = True

    # Ending

    def _leave(self, error: AmqpError | None, reason: str, events: list[Event]) -> None:
        """Close once the session has answered all earlier events."""
        self._close_reason = CloseReason(error, client_sent_close=error is None)
        self._deadline_ms = self._shared.now_ms + LEAVING_TIMEOUT_MS
        self.state = ConnectionState.LEAVING
        events.append(ConnectionClosing(error, reason))

    def _leave_with_error(self, error: AmqpError, number: int, events: list[Event]) -> None:
        """Begin to close the channel for a soft error, or the connection for a hard one."""
        error.drop_traceback()
        channel = self.channels.get(number)
        if channel is not None and not isinstance(error, HardError):
            channel.leave(error, events)
        elif self.state not in IGNORING:
            self._leave(error, str(error), events)

    def _close(self, error: AmqpError) -> None:
        """Send connection.close, and from here on wait for the answer only."""
        if self.state is ConnectionState.HANDSHAKE:  # no method may go before connection.start
            self._end(ConnectionState.CLOSED)
            return
        self._flush_confirms()
        self._write(ConnectionClose(error.reply_code, error.reply_text, error.class_id, error.method_id))
        if self._close_reason is not None and self._close_reason.client_sent_close:
            self._send_close_ok()
        elif self._discards_input:
            self._discard_input()
        else:
            self._end(ConnectionState.CLOSING)
            self._deadline_ms = self._shared.now_ms + CLOSE_TIMEOUT_MS

    def _send_close_ok(self) -> None:
        self._write(ConnectionCloseOk())
        self._end(ConnectionState.CLOSED)
        self.client_closes_first = True

    def _discard_input(self) -> None:
        """Stop parsing, and give the client a moment to read its output before the socket closes."""
        self._end(ConnectionState.DISCARDING)
        self._deadline_ms = self._shared.now_ms + SILENT_CLOSE_MS

    def _abort(self, reason: str, events: list[Event]) -> None:
        self._end(ConnectionState.CLOSED)
        events.append(ConnectionClosed(reason))

    def _on_deadline(self, events: list[Event]) -> None:
        if self.state in (ConnectionState.CLOSING, ConnectionState.DISCARDING):
            self._end(ConnectionState.CLOSED)
        elif self.state is ConnectionState.LEAVING:
            self.finish()
            events.append(ConnectionClosed("what came before its end was not answered in time"))
        else:
            self._abort("handshake_timeout", events)

    def _end(self, state: ConnectionState) -> None:
        self.state = state
        self._deadline_ms = NEVER_MS
        for channel in [*self.channels.values(), *self._shared.leaving]:
            channel.end(ChannelState.CLOSED)
        self.channels.clear()
        if state is not ConnectionState.CLOSING:
            self._discards_input = True
            self._buffer.clear()

    def _end_late_channels(self, events: list[Event]) -> None:
        for channel, deadline_ms in list(self._shared.leaving.items()):
            if self._shared.now_ms >= deadline_ms:
                channel.finish()
                events.append(ChannelClosed(channel))

    def _flush_confirms(self) -> None:
        """Confirms must precede close and close-ok."""
        for chunk in self._shared.drain():
            self._shared.write(chunk)

    def _write(self, method: Method) -> None:
        self._shared.write(method_frame(0, method))

    def _drop_if_silent(self, events: list[Event]) -> None:
        heartbeats, now_ms = self._heartbeats, self._shared.now_ms
        if self.reading_paused:
            heartbeats.received_ms = now_ms
        if heartbeats.is_client_dead(now_ms) and self.state is ConnectionState.RUNNING:
            self._abort(f"missed heartbeats from client, timeout: {heartbeats.interval_ms // 1000}s", events)
