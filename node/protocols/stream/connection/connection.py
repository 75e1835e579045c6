"""One connection of the stream protocol, from its first byte to its last frame."""

from collections import Counter
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any, Final

from node.connection.lifecycle import (
    CLOSING,
    ENDED_STATES,
    HANDSHAKE,
    LOGGING_IN,
    OPEN,
    EventsOf,
    Login,
    ProtocolConnection,
)
from node.errors import (
    AccessRefused,
    AmqpError,
    ConnectionForced,
    FrameError,
    InternalError,
    NotAllowed,
    PreconditionFailed,
    ResourceError,
)
from node.limits import (
    ERROR_CLOSE_DELAY_MS,
    INITIAL_FRAME_MAX_BYTES,
    NAME_BYTES_MAX,
    STREAM_FRAME_BYTES_MAX,
    STREAM_FRAME_BYTES_MIN,
)
from node.message.channel_events import ChannelEvent
from node.protocols.stream.connection.events import RenewLogin
from node.protocols.stream.connection.handle import SharedConnectionState
from node.protocols.stream.connection.publisher import Publisher
from node.protocols.stream.connection.subscription import SUBSCRIPTION_ID_COUNT, Subscription
from node.protocols.stream.connection.unpacking import Steps, Unpacker
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.wire import frames, requests
from node.protocols.stream.wire.codec import pack_frames
from node.protocols.stream.wire.codes import RESPONSE_BIT, Code, FrameTooLarge, Key, StreamError, code_of
from node.protocols.stream.wire.entries import ENTRIES_AT, read_entries
from node.protocols.stream.wire.frames import HEAD, MESSAGE_OVERHEAD_BYTES

_PUBLISH: Final = int(Key.PUBLISH)
_SILENT_CLOSE_ERRORS: Final = (ConnectionForced, ResourceError, InternalError, AccessRefused, NotAllowed)
"""These end an open connection without Close, as in RabbitMQ. Java's client reconnects only if it gets none."""

ConnectionEvent = (
    Login | requests.Open | RenewLogin | Publisher | Subscription
    | requests.StoreOffset | requests.Metadata | requests.Query
)  # fmt: skip
"""A `Publisher` or `Subscription` is a new one. Its later events are those of a channel."""
Event = ConnectionEvent | ChannelEvent
Events = EventsOf[Event]

PLAIN, EXTERNAL = "PLAIN", "EXTERNAL"


class HandshakeState(Enum):
    """What the client must send next. It may skip the first two."""

    PROPERTIES = auto()
    MECHANISMS = auto()
    CREDENTIALS = auto()
    TUNE = auto()
    OPEN = auto()
    DONE = auto()


TRANSITIONS: Final[dict[HandshakeState, dict[type, HandshakeState]]] = {
    HandshakeState.PROPERTIES: {
        requests.PeerProperties: HandshakeState.MECHANISMS,
        requests.SaslHandshake: HandshakeState.CREDENTIALS,
        requests.SaslAuthenticate: HandshakeState.TUNE,
    },
    HandshakeState.MECHANISMS: {
        requests.SaslHandshake: HandshakeState.CREDENTIALS,
        requests.SaslAuthenticate: HandshakeState.TUNE,
    },
    HandshakeState.CREDENTIALS: {requests.SaslAuthenticate: HandshakeState.TUNE},
    HandshakeState.TUNE: {requests.Tune: HandshakeState.OPEN},
    HandshakeState.OPEN: {requests.Open: HandshakeState.DONE},
}


class Connection(ProtocolConnection[Event]):
    """The session sets `certified_user` at once, and `user` at the login."""

    __slots__ = (
        "_options",
        "_pending_request",
        "_shared",
        "_step",
        "_unpack_steps",
        "_unpacker",
        "_unpacking_frame_bytes",
        "certified_user",
        "client_properties",
        "heartbeat_s",
        "mechanism",
        "publishers",
        "subscriptions",
        "user",
    )  # fmt: skip

    heartbeat_frame = frames.HEARTBEAT

    def __init__(self, options: StreamOptions, now_ms: int) -> None:
        super().__init__(now_ms)
        self._options = options
        self.publishers: dict[int, Publisher] = {}
        self.subscriptions: dict[int, Subscription] = {}
        self._shared: SharedConnectionState[ConnectionEvent] = SharedConnectionState(
            self._chunks, options.frame_max
        )
        self._gathered = self._shared.gathered
        self._step = HandshakeState.PROPERTIES
        self._pending_request: Any = None  # the step of the login or the Close that the farewell answers
        self._unpacker = Unpacker()
        self._unpack_steps: Steps | None = None  # of the frame that is being unpacked
        self._unpacking_frame_bytes = 0  # of that frame
        self.certified_user: str | None = None
        self.client_properties: dict[str, str] = {}
        self.user = self.mechanism = ""
        self.heartbeat_s = 0

    @property
    def frame_max(self) -> int:
        return self._shared.frame_max

    @property
    def held_bytes(self) -> int:
        return self._shared.held_bytes

    @property
    def arrived_bytes(self) -> int:
        return self._buffer.size_bytes + self._unpacking_frame_bytes

    @property
    def partial_bytes(self) -> int:
        return self._buffer.reserved_bytes + self._unpacking_frame_bytes

    def set_error_counter(self, errors: Counter[int]) -> None:
        self._shared.errors = errors

    def take_events(self) -> Events:
        """Those that have come of an answer of the session; see `Handle.fail`."""
        events, self._shared.events = self._shared.events, []
        return events

    # The handshake

    def _parse_handshake(self, data: bytes, offset: int, events: Events) -> int:
        end = self._frame_end(data, offset, INITIAL_FRAME_MAX_BYTES)
        if not end:
            return len(data)
        _, key, version = HEAD.unpack_from(data, offset)
        request, _ = requests.parse(key, version, data[offset + HEAD.size : end])
        if isinstance(request, requests.Close):
            self._pending_request, self.client_closes_first = request, True
            self._leave(None, events)
        elif type(request) in TRANSITIONS[self._step]:
            self._step = TRANSITIONS[self._step][type(request)]
            self._take_step(request, events)
        elif not isinstance(request, requests.Heartbeat):
            raise FrameError(f"{type(request).__name__} may not come at this point of the handshake")
        return end

    def _take_step(self, request: requests.Frame, events: Events) -> None:
        match request:
            case requests.PeerProperties():
                self.client_properties = request.properties
                self.answer(request, Code.OK, self._options.server_properties)
            case requests.SaslHandshake():
                self.answer(request, Code.OK, mechanisms(self._options, self.certified_user))
            case requests.SaslAuthenticate():
                self._pending_request = request._replace(response=b"")
                login = login_of(request, self._options, self.certified_user)
                self.mechanism = login.mechanism
                self._enter(LOGGING_IN)
                events.append(login)
            case requests.Tune():
                self._shared.frame_max = agreed_frame_max(request, self._options)
                self.heartbeat_s = request.heartbeat_s
                self._heartbeats.begin(1000 * self.heartbeat_s, self.now_ms, send_ms=1000 * self.heartbeat_s)
            case requests.Open():
                self._pending_request = request
                self._enter(LOGGING_IN)
                events.append(request)

    def accept_login(self) -> None:
        self._enter(HANDSHAKE)
        self._answer_pending_request(Code.OK)
        self._chunks.append(frames.tune(self._options.frame_max, self._options.heartbeat_s))

    def accept_open(self, host: str, port: int) -> None:
        """The address is the one that Metadata will name."""
        self._enter(OPEN)
        self._answer_pending_request(Code.OK, {"advertised_host": host, "advertised_port": str(port)})

    def _answer_pending_request(self, code: Code, value: object = None) -> None:
        request, self._pending_request = self._pending_request, None
        self._shared.send(code, frames.response(request, code, value))

    # Input

    def receive_data(self, data: bytes, now_ms: int) -> Events:
        if self.has_backlog or now_ms != self.now_ms:  # the reads of one turn share a step
            self._unpacker.work_bytes = 0
        return super().receive_data(data, now_ms)

    def _read(self, data: bytes, events: Events) -> None:
        """A frame may be as large as Tune has offered: some clients ask for less, and do not keep to that."""
        offset = 0
        try:
            while self._continue_unpacking() and (
                end := self._frame_end(data, offset, self._options.frame_max)
            ):
                offset = self._read_frame(data, offset, end)
                if self._discards_input:
                    return
            if self.has_backlog:
                self._buffer.keep(data[offset:])
        except AmqpError:
            self._discard_input()
            if self.state is OPEN:
                raise
        finally:
            events += self.take_events()

    def _frame_end(self, data: bytes, offset: int, frame_max: int) -> int:
        """0: the frame at `offset` is not whole, and is now in the buffer. Raises FrameError."""
        if len(data) - offset < 4:
            if offset < len(data):
                self._buffer.keep(data[offset:])
            return 0
        size_bytes = int.from_bytes(data[offset : offset + 4])
        if size_bytes > frame_max:
            raise FrameTooLarge(f"a frame has {size_bytes} bytes, more than {frame_max}")
        if size_bytes < 4:
            raise FrameError(f"a frame has {size_bytes} bytes, too few for a key and a version")
        if offset + 4 + size_bytes > len(data):
            self._buffer.keep(data[offset:], 4 + size_bytes)
            return 0
        return offset + 4 + size_bytes

    def _read_frame(self, data: bytes, offset: int, end: int) -> int:
        """Returns the offset behind the frames that it has read."""
        _, key, version = HEAD.unpack_from(data, offset)
        if self.state is not OPEN:
            if self.state is CLOSING and key & ~RESPONSE_BIT == Key.CLOSE:
                self.lose()
        elif key == _PUBLISH and version in (1, 2) and end - offset >= ENTRIES_AT:
            return self._read_publish(data, offset, end, version)
        else:
            request, has_long_name = requests.parse(key, version, data[offset + HEAD.size : end])
            if not has_long_name:
                self._handle(request)
            elif isinstance(request, requests.StoreOffset):
                raise PreconditionFailed(f"a name in StoreOffset has more than {NAME_BYTES_MAX} bytes")
            else:
                self.answer(request, Code.PRECONDITION_FAILED)
        return end

    def _read_publish(self, data: bytes, offset: int, end: int, version: int) -> int:
        number = data[offset + HEAD.size]
        if (publisher := self.publishers.get(number)) is None:
            ids = b"".join([entry.packed_id for entry in read_entries(data[offset:end], version)])
            refusals = frames.publish_outcomes(number, ids, Code.NO_PUBLISHER, self.frame_max)
            self._shared.send(Code.NO_PUBLISHER, *refusals)
            return end
        runs, ids, packed_end = pack_frames(data, offset, STREAM_FRAME_BYTES_MAX, publisher.target)
        if runs:
            publisher.publish(runs, ids)
        elif packed_end == offset:
            self._unpack_steps = self._unpacker.unpack(publisher, data[offset:end], version, self.may_expand)
            self._unpacking_frame_bytes = end - offset
            return end
        return packed_end

    def _continue_unpacking(self) -> bool:
        """Go on with the frame that is being unpacked, if there is one. False: this step has not finished it."""
        if self._unpack_steps is not None:
            need = next(self._unpack_steps, None)
            self.has_backlog = need is not None
            self.wanted_bytes, self.expanded_bytes = need or (0, 0)
            if need is None:
                self._unpack_steps, self._unpacking_frame_bytes = None, 0
        return not self.has_backlog

    def _handle(self, request: requests.Frame) -> None:
        shared = self._shared
        match request:
            case requests.Credit() | requests.Subscribe() | requests.Unsubscribe():
                self._handle_subscription(request)
            case requests.ConsumerUpdateResponse():
                if subscription := self.subscriptions.get(request.correlation_id % SUBSCRIPTION_ID_COUNT):
                    subscription.receive_answer(request)
            case requests.DeclarePublisher() | requests.DeletePublisher():
                self._handle_publisher(request)
            case requests.Heartbeat():
                pass
            case requests.ExchangeCommandVersions():
                shared.deliver_version = 2 if request.versions.get(Key.DELIVER, 1) >= 2 else 1
                self.answer(request, Code.OK)
            case requests.SaslAuthenticate():
                self._renew_login(request)
            case requests.Close():
                self._pending_request, self.client_closes_first = request, True
                self._leave(None, shared.events)
            case requests.PeerProperties() | requests.SaslHandshake() | requests.Tune() | requests.Open():
                raise FrameError(f"{type(request).__name__} may not come on an open connection")
            case requests.StoreOffset() if shared.events and _supersedes_offset(request, shared.events[-1]):
                shared.events[-1] = request
            case event:  # the type checker knows which requests are left
                shared.events.append(event)

    def _handle_publisher(self, request: requests.DeclarePublisher | requests.DeletePublisher) -> None:
        publisher = self.publishers.get(request.publisher_id)
        if isinstance(request, requests.DeletePublisher):
            if publisher is None:
                self.answer(request, Code.NO_PUBLISHER)
            else:
                publisher.leave(request)
        elif publisher is not None or self._is_reference_in_use(request):
            self.answer(request, Code.PRECONDITION_FAILED)
        else:
            # What a client with the default frame size publishes, also compressed, fits the frames of any other.
            readable_bytes = max(self.frame_max, STREAM_FRAME_BYTES_MAX) - MESSAGE_OVERHEAD_BYTES
            bytes_max = min(self._options.message_bytes_max, readable_bytes)
            self._shared.events.append(
                Publisher(self._shared, self.publishers, request, user=self.user, message_bytes_max=bytes_max)
            )

    def _is_reference_in_use(self, request: requests.DeclarePublisher) -> bool:
        return bool(request.reference) and any(
            (each.reference, each.stream) == (request.reference, request.stream)
            for each in self.publishers.values()
        )

    def _handle_subscription(
        self, request: requests.Credit | requests.Subscribe | requests.Unsubscribe
    ) -> None:
        subscription = self.subscriptions.get(request.subscription_id)
        if isinstance(request, requests.Credit):
            if subscription is None:
                self._shared.send(Code.NO_SUBSCRIPTION, frames.credit_refusal(request.subscription_id))
            else:
                subscription.add_credit(request.credit)
        elif isinstance(request, requests.Unsubscribe):
            if subscription is None:
                self.answer(request, Code.NO_SUBSCRIPTION)
            else:
                subscription.leave(request)
        elif subscription is None:
            self._shared.events.append(Subscription(self._shared, self.subscriptions, request))
        else:
            self.answer(request, Code.SUBSCRIPTION_EXISTS)

    def _renew_login(self, request: requests.SaslAuthenticate) -> None:
        try:
            if request.mechanism != self.mechanism:
                raise StreamError(Code.SASL_CANNOT_CHANGE_MECHANISM, "a new token comes by another mechanism")
            login = login_of(request, self._options, self.certified_user)
        except StreamError as error:
            self.answer(request, error.code)
            raise
        self._shared.events.append(RenewLogin(request.correlation_id, login))

    # Output

    def answer(self, request: Any, code: Code, value: object = None) -> None:
        """`value` is a number, a list or a map, as the response has it. It may be left out with an error."""
        frame = frames.response(request, code, value)
        if len(frame) > self.frame_max:
            code = Code.FRAME_TOO_LARGE
            frame = frames.response(request, code)
        if self.state not in ENDED_STATES:
            self._shared.send(code, frame)

    def answer_metadata(
        self, request: requests.Metadata, host: str, port: int, streams: Mapping[str, Code]
    ) -> None:
        """This response has no code of its own. If it is too large, the connection ends with `ConnectionClosing`."""
        frame = frames.metadata(request.correlation_id, host, port, streams)
        if len(frame) > self.frame_max:
            text = f"the answer to Metadata has more than {self.frame_max} bytes: ask for fewer streams"
            self._leave(FrameTooLarge(text), self._shared.events)
        elif self.state not in ENDED_STATES:
            self._chunks.append(frame)

    def answer_renewal(self, event: RenewLogin, error: AmqpError | None) -> None:
        request = requests.SaslAuthenticate(event.correlation_id, self.mechanism, b"")
        self.answer(request, Code.OK if error is None else _refusal_code(request, error))

    def _write_gathered(self) -> None:
        for handle in self._shared.gathered:
            handle.write_gathered()
        self._shared.gathered.clear()

    # The end

    def _write_close_frames(self, error: AmqpError | None) -> int:
        """Not every client answers Close or hangs up, so the node waits only until it can have been read."""
        self._write_gathered()
        if self._pending_request is not None:
            self._answer_pending_request(
                Code.OK if self.client_closes_first else _refusal_code(self._pending_request, error)
            )
        elif error is not None and not isinstance(error, _SILENT_CLOSE_ERRORS):
            self._shared.send(code_of(error), frames.close(code_of(error), error.reply_text))
            return ERROR_CLOSE_DELAY_MS if self._step is HandshakeState.DONE else 0
        elif isinstance(error, InternalError):
            self._shared.errors[Code.INTERNAL_ERROR] += 1
        return 0

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        self._drop_backlog()
        super().close_later(error, deadline_ms)

    def _release(self) -> None:
        for handle in list(self._shared.handles):
            handle.release()
        self._drop_backlog()

    def _drop_backlog(self) -> None:
        if self._unpack_steps is not None:
            self._unpack_steps, self.has_backlog = None, False
            self._unpacking_frame_bytes = self.expanded_bytes = 0
            self._discard_input()


def _supersedes_offset(store: requests.StoreOffset, event: object) -> bool:
    """Many programs store the offset of each message. Of those that come in a row, only the last needs a command."""
    return isinstance(event, requests.StoreOffset) and event[:2] == store[:2]


def _refusal_code(request: object, error: AmqpError | None) -> Code:
    """Clients give up at the codes of a wrong login, so what may pass must not get them."""
    assert error is not None, "only a Close ends a connection without an error"
    if not isinstance(error, AccessRefused | NotAllowed):
        return code_of(error)
    return Code.VHOST_ACCESS_FAILURE if isinstance(request, requests.Open) else Code.AUTHENTICATION_FAILURE


def mechanisms(options: StreamOptions, certified_user: str | None) -> list[str]:
    offered = {PLAIN: options.takes_passwords, EXTERNAL: options.logs_in_by_certificate and certified_user}
    return [name for name, is_offered in offered.items() if is_offered]


def login_of(request: requests.SaslAuthenticate, options: StreamOptions, certified_user: str | None) -> Login:
    """Raises StreamError, whose text has nothing of the response."""
    if request.mechanism not in mechanisms(options, certified_user):
        text = f"the SASL mechanism {request.mechanism[:64]!r} is not offered"
        raise StreamError(Code.SASL_MECHANISM_NOT_SUPPORTED, text)
    if request.mechanism == EXTERNAL:
        return Login(EXTERNAL, certified_user or "", "")
    try:
        _, user, password = request.response.decode().split("\0")
    except ValueError:
        raise StreamError(Code.SASL_ERROR, "the response to PLAIN is malformed") from None
    return Login(PLAIN, user, password)


def agreed_frame_max(tune: requests.Tune, options: StreamOptions) -> int:
    """A client that names no limit, or a higher one, gets what was offered."""
    return min(max(tune.frame_max or options.frame_max, STREAM_FRAME_BYTES_MIN), options.frame_max)
