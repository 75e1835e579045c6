"""The server's side of one connection: bytes become events, replies become bytes (AMQP 2.2.4, 4.2.2 to 4.2.7).

A `Connection` owns its channels. It answers a SoftError with channel.close, and a HardError with connection.close. It
does no IO and knows no queue. Whatever a client sends, `receive_data` raises nothing.
"""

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
from node.message.content_header import frame_fault
from node.message.field_types import Table
from node.protocols.amqp091.connection import handshake, states
from node.protocols.amqp091.connection.channel import Channel, ChannelsShared, CloseReason
from node.protocols.amqp091.connection.events import (
    ChannelClosed,
    ChannelOpened,
    ConnectionClosed,
    ConnectionClosing,
    Event,
    Login,
    NewSecret,
    Open,
)
from node.protocols.amqp091.connection.handshake import AmqpOptions
from node.protocols.amqp091.connection.heartbeats import FRAME as HEARTBEAT_FRAME
from node.protocols.amqp091.connection.heartbeats import Heartbeats
from node.protocols.amqp091.connection.receive_buffer import ReceiveBuffer, frame_end
from node.protocols.amqp091.connection.states import (
    CONNECTION_STEPS,
    ENDED,
    IGNORING,
    WAITING,
    ChannelState,
    ConnectionState,
)
from node.protocols.amqp091.connection.unexpected_frames import FRAME_TYPES, method_of, unexpected
from node.protocols.amqp091.wire.codec import BODY, ERROR, HEADER, HEARTBEAT, METHOD, Item, scan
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

_RUNNING, _CLOSED = ConnectionState.RUNNING, ConnectionState.CLOSED  # members of an enum are slow to look up
_STREAMING = (ConnectionState.RUNNING, ConnectionState.LEAVING, ConnectionState.CLOSING)
_BEATING = (ConnectionState.OPENED, ConnectionState.RUNNING, ConnectionState.LEAVING)
"""The client waits for an answer, or may: heartbeats go out."""


class Connection:
    """The protocol state of one client connection, from the first byte to the last.

    After each call that may have made output, take it with `data_to_send`; when `closing` is true, close the
    socket after that output has gone.

    Args:
        options: what the operator decided.
        certified_user: whom the client's certificate names; "": it has shown none; None: it speaks without TLS.

    Attributes:
        state: see `states.ConnectionState`.
        channels: channels by number, but for those that the client has closed.
        frame_max: the negotiated size in bytes, 0 for no limit; for `wire.content_frames`.
        channel_max: the negotiated number of channels, 0 for no limit.
        client_properties, capabilities: what the client said of itself; empty until Login.
        mechanism: what the client logs in with.
        client_closes_first: the server has sent close-ok. Who receives close-ok closes the socket (AMQP 2.2.4).
        reading_paused: set by whoever stops reading the socket, so that the silence is not held against the
            client.
    """

    __slots__ = (
        "_beats", "_buffer", "_certified_user", "_farewell", "_is_deaf", "_options", "_run_bytes_max", "_shared",
        "_until_ms",
        "capabilities", "channel_max", "channels", "client_closes_first", "client_properties",
        "frame_max", "mechanism", "reading_paused", "state",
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
        self._buffer = ReceiveBuffer()
        self._farewell: CloseReason | None = None
        self._is_deaf = False  # nothing that comes can mean anything any more
        self._beats = Heartbeats()
        self._until_ms = 0  # when the clock ends the state it is in; 0: no time is known yet

    # For the shell, by way of the session

    @property
    def closing(self) -> bool:
        """True: close the socket when the output has gone."""
        return self.state is _CLOSED

    @property
    def due_ms(self) -> int:
        """When to call `tick` next: before, nothing is due."""
        due_ms = self._until_ms
        if self.state in _BEATING:
            due_ms = min(due_ms, self._beats.due_ms)
        first_ms = next(
            iter(self._shared.leaving.values()), NEVER_MS
        )  # of the channels that wait for their end
        return min(due_ms, first_ms)

    @property
    def heartbeat_s(self) -> int:
        """The interval of heartbeats as negotiated; 0: none."""
        return self._beats.interval_ms // 1000

    @property
    def has_output(self) -> bool:
        """Whether there is anything to send, or the socket is to be closed."""
        return bool(self._shared.chunks or self._shared.confirming) or self.state is _CLOSED

    @property
    def partial_bytes(self) -> int:
        """What the client has begun to send: the whole length of unfinished messages, or else part of a small one."""
        # The part of a frame that is in the buffer is nearly always part of those messages.
        buffered, begun = self._buffer.size_bytes, self._shared.budget.partial_bytes
        return max(buffered, begun) if buffered else begun

    def receive_data(self, data: bytes, now_ms: int) -> list[Event]:
        """Take bytes from the client; what they mean, in its order.

        While a Login or Open event has no answer, bytes are kept: call this again, with no bytes, after the
        answer.

        Args:
            data: what the socket gave; may be empty.
            now_ms: a clock that never falls.
        """
        events: list[Event] = []
        shared, buffer = self._shared, self._buffer
        shared.now_ms = now_ms
        if data:
            self._beats.received_ms = now_ms
        if buffer.size_bytes or self.state is not _RUNNING:
            self._advance(now_ms)
            buffer.add(data)
            self._read(events)
        else:  # as nearly always: the bytes need not go through the buffer
            self._stream(data, events)
        return events

    def tick(self, now_ms: int) -> list[Event]:
        """Send a heartbeat if one is due, and end the connection or a channel if the client was silent for too long.

        The session calls this once at the beginning, and then each time that `due_ms` is reached.
        """
        self._advance(now_ms)
        events: list[Event] = []
        if now_ms >= self._until_ms:
            self._time_is_up(events)
        elif self.state is ConnectionState.RUNNING:
            self._end_late_channels(events)
            self._drop_if_silent(events)
        if self.state in _BEATING and self._beats.is_due(now_ms):
            self._shared.write(HEARTBEAT_FRAME)
        return events

    def data_to_send(self) -> list[bytes]:
        """All output since the last call, in order; confirms that were gathered in between come last."""
        chunks = self._shared.drain()
        if chunks:
            self._beats.sent_ms = self._shared.now_ms
        return chunks

    def lose(self) -> None:
        """The socket is gone: nothing comes and nothing goes any more, and no event tells of it."""
        self._end(ConnectionState.CLOSED)

    # For the session

    def login_accepted(self, user: str) -> None:
        """Answer to Login: the client is `user`."""
        assert user, "the session checks the user"
        if self.state is ConnectionState.SECURING:
            self._write(handshake.tune(self._options))
            self.state = ConnectionState.TUNING

    def login_refused(self) -> None:
        """Answer to Login: no. The client learns no reason, and learns of it at all only if it can tell."""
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
            self._go_deaf()

    def open_accepted(self) -> None:
        """Answer to Open: the client may work in that virtual host. To refuse, call `fail`."""
        if self.state is ConnectionState.OPENED:
            self._write(ConnectionOpenOk())
            self.state = ConnectionState.RUNNING
            self._until_ms = NEVER_MS

    def finish(self) -> None:
        """Answer to ConnectionClosing: all that came before is answered."""
        farewell = self._farewell
        if self.state is not ConnectionState.LEAVING or farewell is None:
            return
        if farewell.error is not None:
            self._close(farewell.error)
            return
        self._flush_confirms()
        self._send_close_ok()

    def fail(self, error: AmqpError) -> None:
        """Close the connection. No event tells of it."""
        if self.state not in ENDED:
            self._close(error)

    def send(self, channel: int, method: Method) -> None:
        """Send a method on an open channel, or on channel 0; nothing where the channel or the connection has
        ended.
        """
        if channel == 0:
            if self.state not in ENDED:
                self._write(method)
        elif channel in self.channels:
            self.channels[channel].send(method)

    # Reading

    def _advance(self, now_ms: int) -> None:
        self._shared.now_ms = now_ms
        if not self._until_ms:
            self._until_ms = now_ms + HANDSHAKE_TIMEOUT_MS

    def _read(self, events: list[Event]) -> None:
        """Understand as much of the buffer as the state allows."""
        while self.state not in WAITING:
            data = self._buffer.take()
            if not data or self._is_deaf:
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
            self._leave_by_fault(
                ChannelError(f"unexpected method in connection state {self.state.value}"), 0, events
            )

    def _stream(self, data: bytes, events: list[Event]) -> None:
        """Understand all whole frames, and keep the rest in the buffer."""
        items, offset = scan(data, self.frame_max, self._run_bytes_max)
        for item in items:
            self._receive(item, events)
        if offset < len(data):
            self._buffer.put_back_incomplete(data, offset)

    def _read_header(self, data: bytes, events: list[Event]) -> int:
        """Take the protocol header; how many bytes it took, 0 where it is incomplete."""
        header = data[: len(handshake.HEADER)]
        if handshake.is_wrong_header(header):
            self._shared.write(handshake.HEADER)
            self._cut(handshake.describe_header(header), events)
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
            self._leave_by_fault(error, number, events)
            if item[0] == ERROR:
                # What follows in the stream cannot be told apart: the client's close-ok would not be found.
                self._is_deaf = True
                if self.state is ConnectionState.CLOSING:
                    self._go_deaf()

    def _open_channel(self, item: Item, events: list[Event]) -> None:
        """Only channel.open is right on a channel that is not open."""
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
        """What comes on channel 0. Once the connection has ended, all is ignored but what the table names."""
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
        self._beats.begin(tune_ok.heartbeat * 1000, self._shared.now_ms)

    def _closed_by_client(self, close: ConnectionClose, events: list[Event]) -> None:
        if self.state is ConnectionState.CLOSING:  # both have closed at once
            self._send_close_ok()
        elif self._farewell is not None:
            self._farewell.is_asked = True
        else:
            reason = f"closed by the client: {close.reply_code} {close.reply_text}"
            self._leave(None, reason, events)
        self._is_deaf = True

    # Ending

    def _leave(self, error: AmqpError | None, reason: str, events: list[Event]) -> None:
        """End as soon as the session has answered what came before."""
        self._farewell = CloseReason(error, is_asked=error is None)
        self._until_ms = self._shared.now_ms + LEAVING_TIMEOUT_MS
        self.state = ConnectionState.LEAVING
        events.append(ConnectionClosing(error, reason))

    def _leave_by_fault(self, error: AmqpError, number: int, events: list[Event]) -> None:
        """A fault of the client was found: its channel, or the connection, is to end."""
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
        if self._farewell is not None and self._farewell.is_asked:
            self._send_close_ok()
        elif self._is_deaf:
            self._go_deaf()
        else:
            self._end(ConnectionState.CLOSING)
            self._until_ms = self._shared.now_ms + CLOSE_TIMEOUT_MS

    def _send_close_ok(self) -> None:
        self._write(ConnectionCloseOk())
        self._end(ConnectionState.CLOSED)
        self.client_closes_first = True

    def _go_deaf(self) -> None:
        """Nothing that comes is looked at; the client has a moment to read what it was sent."""
        self._end(ConnectionState.DEAF)
        self._until_ms = self._shared.now_ms + SILENT_CLOSE_MS

    def _cut(self, reason: str, events: list[Event]) -> None:
        """End without a word."""
        self._end(ConnectionState.CLOSED)
        events.append(ConnectionClosed(reason))

    def _time_is_up(self, events: list[Event]) -> None:
        if self.state in (ConnectionState.CLOSING, ConnectionState.DEAF):
            self._end(ConnectionState.CLOSED)
        elif self.state is ConnectionState.LEAVING:
            self.finish()
            events.append(ConnectionClosed("what came before its end was not answered in time"))
        else:
            self._cut("handshake_timeout", events)

    def _end(self, state: ConnectionState) -> None:
        self.state = state
        self._until_ms = NEVER_MS
        for channel in [*self.channels.values(), *self._shared.leaving]:
            channel.end(ChannelState.CLOSED)
        self.channels.clear()
        if state is not ConnectionState.CLOSING:
            self._is_deaf = True
            self._buffer.clear()

    def _end_late_channels(self, events: list[Event]) -> None:
        """Channels whose end has waited long enough."""
        for channel, until_ms in list(self._shared.leaving.items()):
            if self._shared.now_ms >= until_ms:
                channel.finish()
                events.append(ChannelClosed(channel))

    def _flush_confirms(self) -> None:
        """What was confirmed is told before the goodbye."""
        for chunk in self._shared.drain():
            self._shared.write(chunk)

    def _write(self, method: Method) -> None:
        self._shared.write(method_frame(0, method))

    def _drop_if_silent(self, events: list[Event]) -> None:
        beats, now_ms = self._beats, self._shared.now_ms
        if self.reading_paused:
            beats.received_ms = now_ms
        if beats.is_client_dead(now_ms) and self.state is ConnectionState.RUNNING:
            self._cut(f"missed heartbeats from client, timeout: {beats.interval_ms // 1000}s", events)
