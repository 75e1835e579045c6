"""The server's side of one AMQP 1.0 connection: bytes become events, and answers become bytes (sections 2.2 to 2.4).

It does no IO and knows no queue. Whatever a client sends, `receive_data` raises nothing.
"""

from enum import Enum, auto
from typing import Any

from node.connection.lifecycle import (
    CLOSING,
    HANDSHAKE,
    LEAVING,
    LOGGING_IN,
    OPEN,
    ProtocolConnection,
)
from node.errors import (
    AmqpError,
    ConnectionForced,
    FrameError,
    ResourceError,
    SoftError,
    UnexpectedFrame,
)
from node.limits import CLOSE_TIMEOUT_MS, INITIAL_FRAME_MAX_BYTES, NEVER_MS
from node.message.channel_events import ChannelClosed
from node.protocols.amqp10.connection import handshake
from node.protocols.amqp10.connection.events import Event, Events, Opened
from node.protocols.amqp10.connection.handshake import Amqp10Options
from node.protocols.amqp10.connection.session import END_RECEIVED, MAPPED, Session
from node.protocols.amqp10.connection.shared import SharedOutput
from node.protocols.amqp10.wire import frames
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.codec import scan
from node.protocols.amqp10.wire.composites import Composite
from node.protocols.amqp10.wire.errors import Condition, condition_of
from node.protocols.amqp10.wire.frames import AMQP_HEADER, HEADER_BYTES, SASL_HEADER
from node.protocols.amqp10.wire.scan_items import ERROR, FRAME, TRANSFERS, Item


class HandshakeState(Enum):
    """What the handshake waits for. It only moves down this list."""

    FIRST_HEADER = auto()
    SASL_INIT = auto()
    SASL_RESPONSE = auto()
    SASL_LOGIN = auto()  # the answer to `Login`
    BARE_LOGIN = auto()  # the same, for a client without SASL
    SECOND_HEADER = auto()
    OPEN = auto()  # the client's, and then the answer to `Opened`


_SASL_STATES = (HandshakeState.SASL_INIT, HandshakeState.SASL_RESPONSE, HandshakeState.SASL_LOGIN)


class Connection(ProtocolConnection[Event]):
    """Its channels are links.

    Args:
        certified_user: the user in the client's certificate, if any.

    Attributes:
        peer_open: the client's; an empty one until `Opened`.
        channel_max: the highest channel number.
    """

    __slots__ = (
        "_certified_user", "_options", "_shared", "_step", "channel_max", "mechanism", "peer_open", "sessions",
    )  # fmt: skip

    heartbeat_frame = frames.EMPTY_FRAME

    def __init__(self, options: Amqp10Options, now_ms: int, certified_user: str | None = None) -> None:
        super().__init__(now_ms)
        self.mechanism = ""
        self.peer_open = p.Open("")
        self.channel_max = (options.channel_max - 1) & 0xFFFF
        self.sessions: dict[int, Session] = {}
        self._step = HandshakeState.FIRST_HEADER
        self._options = options
        self._certified_user = certified_user if options.takes_certificates else None
        self._shared = SharedOutput(self._chunks, options.message_size_bytes_max)
        self._gathered = self._shared.outcomes

    @property
    def frame_max(self) -> int:
        return self._shared.frame_max

    @property
    def due_ms(self) -> int:
        return min(super().due_ms, next(iter(self._shared.leaving.values()), NEVER_MS))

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

    def tick(self, now_ms: int) -> Events:
        shared = self._shared
        shared.now_ms = now_ms
        for link in [link for link, deadline_ms in shared.leaving.items() if now_ms >= deadline_ms]:
            link.finish()
            shared.events.append(ChannelClosed(link))
        events, shared.events = shared.events, []
        return events + super().tick(now_ms)

    def _write_gathered(self) -> None:
        self._shared.write_outcomes()

    def _write(self, body: Composite) -> None:
        self._chunks.append(frames.encode_frame(0, body))

    # The handshake

    def login_accepted(self) -> None:
        """Accept a Login. To reject it, call `fail`."""
        if self.state is not LOGGING_IN:
            return
        if self._step is HandshakeState.SASL_LOGIN:
            self._write(p.SaslOutcome(p.SASL_OK))
        self._step = (
            HandshakeState.SECOND_HEADER if self._step is HandshakeState.SASL_LOGIN else HandshakeState.OPEN
        )
        self._enter(HANDSHAKE)

    @property
    def is_sole(self) -> bool:
        return handshake.wants_sole_connection(self._options, self.peer_open)

    def open_accepted(self) -> None:
        if self.state is LOGGING_IN:
            self._write_open(is_refusal=False)
            self._enter(OPEN)
            self._heartbeats.begin(
                self._options.idle_ms, self.now_ms, send_ms=self.peer_open.idle_time_out or 0
            )

    def _write_open(self, *, is_refusal: bool) -> None:
        self._chunks.append(
            handshake.open_frame(
                self._options,
                self.peer_open,
                channel_max=self.channel_max,
                bytes_max=self.frame_max,
                is_refusal=is_refusal,
            )
        )

    def _parse_handshake(self, data: bytes, offset: int, events: Events) -> int:
        """One header or frame at a time: what follows may be of another layer."""
        is_header, end = (
            self._step in (HandshakeState.FIRST_HEADER, HandshakeState.SECOND_HEADER),
            offset + HEADER_BYTES,
        )
        if not is_header and end <= len(data):
            end = offset + frames.frame_size(data, offset, INITIAL_FRAME_MAX_BYTES)
        if end > len(data):
            self._buffer.keep(data[offset:], end - offset)
            return len(data)
        if is_header:
            self._receive_header(data[offset:end], events)
        else:
            self._receive_handshake_frame(frames.decode_frame(data, offset).body, events)
        return end

    def _receive_header(self, header: bytes, events: Events) -> None:
        is_first = self._step is HandshakeState.FIRST_HEADER
        if is_first and header == SASL_HEADER:
            self._chunks.append(SASL_HEADER)
            self._write(p.SaslMechanisms(handshake.mechanisms(self._options, self._certified_user)))
            self._step = HandshakeState.SASL_INIT
        elif header == AMQP_HEADER and (not is_first or self._options.anonymous_user):
            self._chunks.append(AMQP_HEADER)
            self._step = HandshakeState.OPEN
            if is_first:
                self._log_in(handshake.ANONYMOUS, b"", HandshakeState.BARE_LOGIN, events)
        else:
            self._chunks.append(SASL_HEADER if is_first else AMQP_HEADER)
            self.lose()
            raise FrameError(
                "it speaks AMQP 1.0 without SASL"
                if header == AMQP_HEADER
                else f"bad protocol header {header!r}"
            )

    def _receive_handshake_frame(self, body: Any, events: Events) -> None:
        match self._step, body:
            case HandshakeState.SASL_INIT, p.SaslInit(handshake.PLAIN, None):
                self._write(p.SaslChallenge(b""))
                self._step = HandshakeState.SASL_RESPONSE
            case HandshakeState.SASL_INIT, p.SaslInit(mechanism, response):
                self._log_in(mechanism, response or b"", HandshakeState.SASL_LOGIN, events)
            case HandshakeState.SASL_RESPONSE, p.SaslResponse(response):
                self._log_in(handshake.PLAIN, response, HandshakeState.SASL_LOGIN, events)
            case HandshakeState.OPEN, p.Open():
                handshake.check_open(body)
                self._enter(LOGGING_IN)
                self.peer_open, self.channel_max = body, min(self.channel_max, body.channel_max)
                self._shared.frame_max = min(self._options.frame_bytes_max, body.max_frame_size)
                events.append(Opened(handshake.vhost_of(body)))
            case HandshakeState.OPEN, None:
                pass
            case _:
                raise UnexpectedFrame(f"unexpected {body.NAME if body else 'empty frame'} in the handshake")

    def _log_in(self, mechanism: str, response: bytes, step: HandshakeState, events: Events) -> None:
        events.append(handshake.login_of(self._options, self._certified_user, mechanism, response))
        self._step, self.mechanism = step, mechanism
        self._enter(LOGGING_IN)

    # Frames of an open connection

    def _read(self, data: bytes, events: Events) -> None:
        shared = self._shared
        shared.now_ms = self.now_ms
        items, offset = scan(data, self._options.frame_bytes_max)
        for item in items:
            try:
                self._receive(item)
            except AmqpError as error:
                error.drop_traceback()
                self._leave(error, shared.events)
            if self._discards_input:
                break
        if offset < len(data) and not self._discards_input:
            rest = data[offset:]
            self._buffer.keep(rest, frames.needed_bytes(rest))
        events += shared.events
        shared.events = []

    def _receive(self, item: Item) -> None:
        if item[0] == ERROR:
            self._discard_input()  # the client's `close` would not be found
            raise FrameError(item[1])
        if item[0] == FRAME:
            if item[2]:
                self._receive_frame(item[1], *frames.decode_body(item[2]))
        elif self.state is OPEN and (session := self._session(item[1])).state is MAPPED:
            try:
                if item[0] == TRANSFERS:
                    session.receive_burst(item[2], item[3], item[5], is_settled=item[4])
                else:
                    session.settle(item[2], item[3], p.ACCEPTED)
            except SoftError as error:
                session.fail(error)

    def _receive_frame(self, channel: int, body: object, payload: bytes) -> None:
        if type(body) is p.Close:
            self._shared.has_peer_failed = body.error is not None
            self._receive_close()
        elif self.state is not OPEN:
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

    def _receive_close(self) -> None:
        self._discard_input()
        if self.state is CLOSING:
            self.lose()
        else:
            self.client_closes_first = True
            self._leave(None, self._shared.events)

    def _time_out(self, reason: str, events: Events) -> None:
        if self.state is OPEN:
            self._discard_input()
            text = f"missed heartbeats from client, timeout: {self._options.heartbeat_s}s"
            self._abort(ResourceError(text), events)
        else:
            super()._time_out(reason, events)

    def _write_close_frames(self, error: AmqpError | None) -> int:
        if self._step is HandshakeState.FIRST_HEADER:
            return 0
        if self._step in _SASL_STATES:
            # The node's own trouble gets no outcome: even after "sys-temp", Proton and rhea try no other node.
            if isinstance(error, SoftError | FrameError | UnexpectedFrame):
                self._write(p.SaslOutcome(p.SASL_AUTH))
            return 0
        if self.state not in (OPEN, LEAVING):
            if self._step is HandshakeState.SECOND_HEADER:
                self._chunks.append(AMQP_HEADER)
            self._write_open(is_refusal=True)  # no `close` may come without it
            self._discard_input()
        self._shared.write_outcomes()
        self._write(p.Close(None if error is None else p.error_of(error)))
        # Proton does not answer a forced close, and fails over only when the socket is closed. The shell lingers, so
        # that the client can read why.
        return 0 if self._discards_input or isinstance(error, ConnectionForced) else CLOSE_TIMEOUT_MS

    def _release(self) -> None:
        for session in self.sessions.values():
            session.lose()
        self.sessions.clear()
