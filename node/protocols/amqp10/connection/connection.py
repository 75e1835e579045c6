"""The server's side of one AMQP 1.0 connection: bytes become events, and answers become bytes (sections 2.2 to 2.4).

It does no IO and knows no queue. Whatever a client sends, `receive_data` raises nothing.
"""

from enum import Enum, auto
from typing import Any

from node.connection.heartbeats import Heartbeats
from node.connection.receive_buffer import ReceiveBuffer
from node.errors import (
    AccessRefused,
    AmqpError,
    ConnectionForced,
    FrameError,
    ResourceError,
    SoftError,
    UnexpectedFrame,
)
from node.limits import (
    CLOSE_TIMEOUT_MS,
    HANDSHAKE_TIMEOUT_MS,
    INITIAL_FRAME_MAX_BYTES,
    LEAVING_TIMEOUT_MS,
    NEVER_MS,
    UNREAD_BYTES_MAX,
)
from node.message.channel_events import ChannelClosed
from node.protocols.amqp10.connection import handshake
from node.protocols.amqp10.connection.events import ConnectionClosed, ConnectionClosing, Opened
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.connection.session import END_RECEIVED, MAPPED, Session
from node.protocols.amqp10.connection.shared import Shared
from node.protocols.amqp10.wire import frames
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.codec import scan
from node.protocols.amqp10.wire.composites import Composite
from node.protocols.amqp10.wire.errors import Condition, condition_of
from node.protocols.amqp10.wire.frames import AMQP_HEADER, HEADER_BYTES, SASL_HEADER
from node.protocols.amqp10.wire.scan_items import ERROR, FRAME, TRANSFERS, Item


class State(Enum):
    """What the connection waits for. It only moves down this list."""

    FIRST_HEADER = auto()
    SASL_INIT = auto()
    SASL_RESPONSE = auto()
    SASL_LOGIN = auto()  # the answer to `Login`
    BARE_LOGIN = auto()  # the same, for a client without SASL
    SECOND_HEADER = auto()
    OPEN = auto()
    VHOST = auto()  # the answer to `Opened`
    RUNNING = auto()
    LEAVING = auto()  # `finish`
    CLOSING = auto()  # the client's `close`
    CLOSED = auto()


_RUNNING, _CLOSED = State.RUNNING, State.CLOSED  # enum attribute access is slow
_HEADERS = (State.FIRST_HEADER, State.SECOND_HEADER)
_IN_SASL = (State.SASL_INIT, State.SASL_RESPONSE, State.SASL_LOGIN)
_UNOPENED = (State.BARE_LOGIN, State.SECOND_HEADER, State.OPEN, State.VHOST)
_SHAKING_HANDS = (*_HEADERS, State.SASL_INIT, State.SASL_RESPONSE, State.OPEN)
_OPENED = (State.RUNNING, State.LEAVING)
_STREAMING = (*_OPENED, State.CLOSING)


class Connection:
    """A `CoreWithChannels`, whose channels are links.

    Args:
        certified_user: the user in the client's certificate, if any.

    Attributes:
        peer_open: the client's; an empty one until `Opened`.
        channel_max: the highest channel number.
    """

    __slots__ = (
        "_buffer", "_certified_user", "_deadline_ms", "_discards_input", "_error", "_heartbeats", "_options", "_shared",
        "channel_max", "client_closes_first", "mechanism", "peer_open", "reading_paused", "sessions", "state",
    )  # fmt: skip

    def __init__(self, options: Amqp10Options, now_ms: int, certified_user: str | None = None) -> None:
        self.state = State.FIRST_HEADER
        self.mechanism = ""
        self.peer_open = p.Open("")
        self.channel_max = (options.channel_max - 1) & 0xFFFF
        self.sessions: dict[int, Session] = {}
        self.reading_paused = self.client_closes_first = False
        self._options = options
        self._certified_user = certified_user if options.takes_certificates else None
        self._shared = Shared(message_bytes_max=options.message_size_bytes_max, now_ms=now_ms)
        self._buffer = ReceiveBuffer(frames.needed_bytes)
        self._heartbeats = Heartbeats()
        self._deadline_ms = now_ms + HANDSHAKE_TIMEOUT_MS  # of the present state
        self._error: AmqpError | None = None  # for `finish`
        self._discards_input = False

    @property
    def closing(self) -> bool:
        return self.state is _CLOSED

    @property
    def is_leaving(self) -> bool:
        return self.state is State.LEAVING

    @property
    def frame_max(self) -> int:
        return self._shared.frame_max

    @property
    def due_ms(self) -> int:
        first_ms = next(iter(self._shared.leaving.values()), NEVER_MS)
        return min(self._deadline_ms, self._heartbeats.due_ms, first_ms)

    @property
    def has_output(self) -> bool:
        return bool(self._shared.chunks or self._shared.outcomes) or self.state is _CLOSED

    @property
    def arrived_bytes(self) -> int:
        return self._buffer.size_bytes + self._shared.arrived_bytes

    @property
    def partial_bytes(self) -> int:
        """The buffered part of a frame nearly always belongs to a message that is reserved."""
        return max(self._buffer.size_bytes, self._shared.partial_bytes)

    @property
    def held_bytes(self) -> int:
        """Of deliveries that wait for the window of their session."""
        return self._shared.held_bytes

    def receive_data(self, data: bytes, now_ms: int) -> list[object]:
        """While `Login` or `Opened` is unanswered, bytes are buffered: after the answer, call this with b""."""
        self._shared.now_ms = now_ms
        if data:
            self._heartbeats.received_ms = now_ms
        if self.state is _RUNNING and not self._buffer.size_bytes:
            self._stream(data)
        elif not self._discards_input:
            self._buffer.add(data)
            self._read_buffer()
        return self._take_events()

    def tick(self, now_ms: int) -> list[object]:
        shared, heartbeats = self._shared, self._heartbeats
        shared.now_ms = now_ms
        if now_ms >= self._deadline_ms:
            self._on_deadline()
        for link in [link for link, deadline_ms in shared.leaving.items() if now_ms >= deadline_ms]:
            link.finish()
            shared.events.append(ChannelClosed(link))
        if self.reading_paused or self.state is not _RUNNING:
            heartbeats.received_ms = now_ms
        if heartbeats.is_client_dead(now_ms):
            self._abort(
                ResourceError(f"missed heartbeats from client, timeout: {self._options.heartbeat_s}s")
            )
            self.lose()
        if heartbeats.is_due(now_ms):
            heartbeats.sent_ms = now_ms
            shared.chunks.append(frames.EMPTY_FRAME)
        return self._take_events()

    def data_to_send(self) -> list[bytes]:
        shared = self._shared
        shared.write_outcomes()
        chunks, shared.chunks = shared.chunks, []
        if chunks:
            self._heartbeats.sent_ms = shared.now_ms
        return chunks

    def _take_events(self) -> list[object]:
        events, self._shared.events = self._shared.events, []
        return events

    def _write(self, body: Composite) -> None:
        self._shared.chunks.append(frames.encode_frame(0, body))

    # The handshake

    def login_accepted(self) -> None:
        if self.state is State.SASL_LOGIN:
            self._write(p.SaslOutcome(p.SASL_OK))
            self.state = State.SECOND_HEADER
        elif self.state is State.BARE_LOGIN:
            self.state = State.OPEN

    def login_refused(self) -> None:
        self.fail(AccessRefused("the login is refused"))

    def open_accepted(self) -> None:
        if self.state is State.VHOST:
            self._write_open(is_refusal=False)
            self.state, self._deadline_ms = _RUNNING, NEVER_MS
            self._heartbeats.begin(
                self._options.idle_ms, self._shared.now_ms, send_ms=self.peer_open.idle_time_out or 0
            )

    def _write_open(self, *, is_refusal: bool) -> None:
        self._shared.chunks.append(
            handshake.open_frame(
                self._options, channel_max=self.channel_max, bytes_max=self.frame_max, is_refusal=is_refusal
            )
        )

    def _read_buffer(self) -> None:
        try:
            if self.state in _SHAKING_HANDS:
                self._shake_hands(self._buffer.take())
            elif self.state in _STREAMING:
                self._stream(self._buffer.take())
            elif self._buffer.size_bytes > UNREAD_BYTES_MAX:
                raise ResourceError(f"more than {UNREAD_BYTES_MAX} bytes came before the connection was open")
        except AmqpError as error:
            error.drop_traceback()
            self._abort(error)

    def _shake_hands(self, data: bytes) -> None:
        """One frame at a time: what follows may have to wait, or be of another layer."""
        offset = 0
        while self.state in _SHAKING_HANDS and len(data) - offset >= HEADER_BYTES:
            if self.state in _HEADERS:
                self._receive_header(data[offset : offset + HEADER_BYTES])
                offset += HEADER_BYTES
                continue
            end = offset + frames.frame_size(data, offset, INITIAL_FRAME_MAX_BYTES)
            if end > len(data):
                break
            self._receive_early(frames.decode_frame(data, offset).body)
            offset = end
        self._buffer.put_back(data, offset)

    def _receive_header(self, header: bytes) -> None:
        chunks, is_first = self._shared.chunks, self.state is State.FIRST_HEADER
        if is_first and header == SASL_HEADER:
            chunks.append(SASL_HEADER)
            self._write(p.SaslMechanisms(handshake.mechanisms(self._options, self._certified_user)))
            self.state = State.SASL_INIT
        elif header == AMQP_HEADER and (not is_first or self._options.anonymous_user):
            chunks.append(AMQP_HEADER)
            self.state = State.OPEN
            if is_first:
                self._log_in(handshake.ANONYMOUS, b"", State.BARE_LOGIN)
        else:
            chunks.append(SASL_HEADER if is_first else AMQP_HEADER)
            self.lose()
            raise FrameError(
                "it speaks AMQP 1.0 without SASL"
                if header == AMQP_HEADER
                else f"bad protocol header {header!r}"
            )

    def _receive_early(self, body: Any) -> None:
        match self.state, body:
            case State.SASL_INIT, p.SaslInit(handshake.PLAIN, None):
                self._write(p.SaslChallenge(b""))
                self.state = State.SASL_RESPONSE
            case State.SASL_INIT, p.SaslInit(mechanism, response):
                self._log_in(mechanism, response or b"", State.SASL_LOGIN)
            case State.SASL_RESPONSE, p.SaslResponse(response):
                self._log_in(handshake.PLAIN, response, State.SASL_LOGIN)
            case State.OPEN, p.Open():
                handshake.check_open(body)
                self.state, self.peer_open = State.VHOST, body
                self.channel_max = min(self.channel_max, body.channel_max)
                self._shared.frame_max = min(self._options.frame_bytes_max, body.max_frame_size)
                self._shared.events.append(Opened(handshake.vhost_of(body)))
            case State.OPEN, None:
                pass
            case _:
                raise UnexpectedFrame(f"unexpected {body.NAME if body else 'empty frame'} in the handshake")

    def _log_in(self, mechanism: str, response: bytes, state: State) -> None:
        self._shared.events.append(
            handshake.login_of(self._options, self._certified_user, mechanism, response)
        )
        self.state, self.mechanism = state, mechanism

    # Frames of an open connection

    def _stream(self, data: bytes) -> None:
        items, offset = scan(data, self._options.frame_bytes_max)
        for item in items:
            try:
                self._receive(item)
            except AmqpError as error:
                error.drop_traceback()
                self._leave(error, str(error))
            if self._discards_input:
                return
        if offset < len(data):
            self._buffer.put_back_incomplete(data, offset)

    def _receive(self, item: Item) -> None:
        if item[0] == ERROR:
            self._discards_input = True  # the client's `close` would not be found
            raise FrameError(item[1])
        if item[0] == FRAME:
            if item[2]:
                self._receive_frame(item[1], *frames.decode_body(item[2]))
        elif self.state is _RUNNING and (session := self._session(item[1])).state is MAPPED:
            try:
                if item[0] == TRANSFERS:
                    session.receive_burst(item[2], item[3], item[5], is_settled=item[4])
                else:
                    session.settle(item[2], item[3], p.ACCEPTED)
            except SoftError as error:
                session.fail(error)

    def _receive_frame(self, channel: int, body: object, payload: bytes) -> None:
        if type(body) is p.Close:
            self._receive_close(body)
        elif self.state is not _RUNNING:
            pass
        elif type(body) is p.Begin:
            self._receive_begin(channel, body)
        elif type(body) is p.Open:
            raise UnexpectedFrame("the connection is open already")
        else:
            session = self._session(channel)
            try:
                session.receive(body, payload)
            except SoftError as error:
                if condition_of(error) is Condition.HANDLE_IN_USE:  # it closes the connection (section 2.7.3)
                    raise
                session.fail(error)

    def _session(self, channel: int) -> Session:
        session = self.sessions.get(channel)
        if session is None:
            self._check_channel(channel)
            raise UnexpectedFrame(f"channel {channel} has no session")
        return session

    def _check_channel(self, channel: int) -> None:
        if channel > self.channel_max:
            raise FrameError(f"channel {channel} is above channel-max, which is {self.channel_max}")

    def _receive_begin(self, channel: int, begin: p.Begin) -> None:
        self._check_channel(channel)
        if begin.remote_channel is not None:
            raise UnexpectedFrame("begin has a remote-channel, and the server has begun no session")
        if (before := self.sessions.get(channel)) is not None:
            if before.state is not END_RECEIVED:
                raise UnexpectedFrame(f"channel {channel} has a session already")
            before.finish_early()
        self.sessions[channel] = Session(self._shared, channel, begin, self.sessions.pop)

    # The end

    def _receive_close(self, close: p.Close) -> None:
        self._discards_input = True
        if self.state is State.CLOSING:
            self.lose()
        else:
            self.client_closes_first = True
            self._leave(
                None, "closed by the client" + (f": {close.error.condition!r}" if close.error else "")
            )

    def _leave(self, error: AmqpError | None, reason: str) -> None:
        if self.state is _RUNNING:
            self.state, self._error = State.LEAVING, error
            self._deadline_ms = self._shared.now_ms + LEAVING_TIMEOUT_MS
            self._shared.events.append(ConnectionClosing(error, reason))

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        """A connection that is already leaving keeps its reason, and one that is not open yet closes at once."""
        if self.state is _RUNNING:
            self.state, self._error = State.LEAVING, error
        if self.state is State.LEAVING:
            self._deadline_ms = min(self._deadline_ms, deadline_ms)
        else:
            self.fail(error)

    def finish(self) -> None:
        if self.state is State.LEAVING:
            self._close(self._error)

    def fail(self, error: AmqpError) -> None:
        """Close with an error, in the words of the present layer, and emit no event."""
        if self.state is State.FIRST_HEADER:
            self.lose()
        elif self.state in _IN_SASL:
            # The node's own trouble gets no outcome: even after "sys-temp", Proton and rhea try no other node.
            if isinstance(error, SoftError | FrameError | UnexpectedFrame):
                self._write(p.SaslOutcome(p.SASL_AUTH))
            self.lose()
        elif self.state in _UNOPENED:
            if self.state is State.SECOND_HEADER:
                self._shared.chunks.append(AMQP_HEADER)
            self._write_open(is_refusal=True)  # no `close` may come without it
            self._discards_input = True
            self._close(error)
        elif self.state in _OPENED:
            self._close(error)

    def lose(self) -> None:
        self._end(_CLOSED, NEVER_MS)

    def _abort(self, error: AmqpError) -> None:
        self.fail(error)
        self._shared.events.append(ConnectionClosed(error.text))

    def _close(self, error: AmqpError | None) -> None:
        self._shared.write_outcomes()
        self._write(p.Close(None if error is None else p.error_of(error)))
        # Proton does not answer a forced close, and fails over only when the socket is closed.
        if self._discards_input or isinstance(error, ConnectionForced):
            self.lose()  # the shell lingers, so that the client can read why
        else:
            self._end(State.CLOSING, self._shared.now_ms + CLOSE_TIMEOUT_MS)

    def _on_deadline(self) -> None:
        if self.state is State.LEAVING:
            self.finish()
            self._shared.events.append(ConnectionClosed("what came before its end was not answered in time"))
            return
        if self.state is not State.CLOSING:
            self._shared.events.append(ConnectionClosed("handshake_timeout"))
        self.lose()

    def _end(self, state: State, deadline_ms: int) -> None:
        self.state, self._deadline_ms = state, deadline_ms
        self._heartbeats.begin(0, self._shared.now_ms)
        for session in self.sessions.values():
            session.lose()
        self.sessions.clear()
        if state is not State.CLOSING:
            self._discards_input = True
            self._buffer.clear()
