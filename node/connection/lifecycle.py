"""The life of a client's connection, whatever protocol it speaks; see docs/internals/protocols.md.

    HANDSHAKE <-> LOGGING_IN -> OPEN -> LEAVING -> CLOSING -> CLOSED

It does no IO, and knows no queue. A protocol adds the steps of its handshake, its parser and its farewell.

A connection and a channel end by the same calls, in the core and in the session:
- `leave`: the client has closed, or has broken the protocol. The session first answers all earlier requests.
- `finish`: all of that is answered, and the core writes its farewell.
- `fail`: the session has found an error. Nothing more is answered, and the core writes its farewell at once.
- `lose`: the socket is gone. The session still executes the earlier requests, but sends no answers.
- `end`: the last step of each path. The session frees all that it held, here and in the groups.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence, Sized
from dataclasses import dataclass
from enum import Enum, auto
from typing import ClassVar, Final, NamedTuple

from node.connection.pieces import Piece, add_piece
from node.errors import AmqpError, ResourceError
from node.limits import (
    CLOSE_DRAIN_TIMEOUT_MS,
    CLOSE_TIMEOUT_MS,
    HANDSHAKE_BUFFER_BYTES_MAX,
    HANDSHAKE_TIMEOUT_MS,
    HEARTBEATS_MISSED_MAX,
    LOGIN_TIMEOUT_MS,
    NEVER_MS,
)

GRADUAL_RESERVE_BYTES_MAX: Final = 1 << 20
"""A frame of unknown length reserves memory as it grows, and from here on for the largest one. Otherwise many of them
could fill the input budget, and none could end."""


class Heartbeats:
    """Heartbeats of one connection: when to send one, and when the client counts as dead (AMQP 0-9-1, 4.2.7).

    Clients check for traffic once an interval. So the node sends one after half an interval.

    The times of the last input and output of a connection. There are no heartbeats before `begin`.

    Attributes:
        interval_ms: of the client's heartbeats; 0: it may be silent for ever.
    """

    __slots__ = ("_checked_ms", "_grace_ms", "_send_interval_ms", "interval_ms", "received_ms", "sent_ms")

    def __init__(self) -> None:
        self.begin(0, 0, send_ms=0)

    def begin(self, interval_ms: int, now_ms: int, *, send_ms: int, grace_ms: int = 0) -> None:
        """`send_ms` is the interval of the node's heartbeats. One of the client may come `grace_ms` late."""
        self.interval_ms, self._send_interval_ms = interval_ms, send_ms
        self._grace_ms = grace_ms or (HEARTBEATS_MISSED_MAX - 1) * interval_ms
        self.received_ms = self.sent_ms = self._checked_ms = now_ms

    @property
    def due_ms(self) -> int:
        """When to call `is_due` and `is_client_dead` next. A client that is on time causes one call an interval."""
        due_ms = self.sent_ms + self._send_interval_ms // 2 if self._send_interval_ms else NEVER_MS
        if not self.interval_ms:
            return due_ms
        expected_ms = self.received_ms + self.interval_ms
        check_ms = max(self._checked_ms, expected_ms) + self._grace_ms // 2
        return min(due_ms, check_ms, expected_ms + self._grace_ms)

    def is_due(self, now_ms: int) -> bool:
        return self._send_interval_ms > 0 and now_ms - self.sent_ms >= self._send_interval_ms // 2

    def is_overdue(self, now_ms: int) -> bool:
        return self.interval_ms > 0 and now_ms >= self.received_ms + self.interval_ms + self._grace_ms

    def is_client_dead(self, now_ms: int) -> bool:
        """Whether the client has been silent for too long.

        If a whole grace period has passed without a call, the node itself has stalled, and the client's bytes may
        still be unread. Then the silence begins anew.
        """
        checked_ms, self._checked_ms = self._checked_ms, now_ms
        if now_ms - max(checked_ms, self.received_ms + self.interval_ms) > self._grace_ms:
            self.received_ms = now_ms
        return self.is_overdue(now_ms)


class ReceiveBuffer:
    """The bytes of a client that cannot be parsed yet: an incomplete frame, or what waits for the login.

    A frame is handed out again only when it may be complete: to parse it at each read would be quadratic.

    Attributes:
        pieces: the content, which only this class changes.
        reserved_bytes: the memory that the frame will take.
    """

    __slots__ = ("_ends", "_needed_bytes", "pieces", "reserved_bytes", "size_bytes")

    def __init__(self) -> None:
        self.keep(b"")

    def keep(self, data: Piece, needed_bytes: int = 0, ends: bytes = b"") -> None:
        """Replace the content by the start of a frame, which has `needed_bytes` in all, as far as that is known.

        With `ends`, that is its largest size, and any of these bytes may end it.
        """
        self.pieces: Sequence[Piece] = (data,) if data else ()
        self._needed_bytes, self._ends = needed_bytes, ends
        self.size_bytes = size_bytes = len(data)
        is_growing = ends and size_bytes <= GRADUAL_RESERVE_BYTES_MAX
        self.reserved_bytes = size_bytes if is_growing or size_bytes > needed_bytes else needed_bytes

    def add(self, data: bytes) -> None:
        pieces = self.pieces if isinstance(self.pieces, list) else list(self.pieces)
        add_piece(pieces, data)
        self.pieces = pieces
        self.size_bytes = size_bytes = self.size_bytes + len(data)
        is_growing = self._ends and size_bytes <= GRADUAL_RESERVE_BYTES_MAX
        self.reserved_bytes = size_bytes if is_growing else max(size_bytes, self._needed_bytes)

    def take(self, data: bytes) -> bytes:
        """Take out the content followed by `data`. While the frame cannot be complete, add `data` and return b""."""
        if self.size_bytes + len(data) < self._needed_bytes and not (
            self._ends and any(end in data for end in self._ends)
        ):
            self.add(data)
            return b""
        data = b"".join((*self.pieces, data))
        self.keep(b"")
        return data


class State(Enum):
    HANDSHAKE = auto()  # the client must send the next step
    LOGGING_IN = auto()  # the session decides on a step, and further input waits
    OPEN = auto()
    LEAVING = auto()  # the end is certain, and the session answers the earlier requests
    CLOSING = auto()  # the farewell is sent, and the client has some time to read and answer it
    CLOSED = auto()  # the socket must be closed when all output is sent


HANDSHAKE, LOGGING_IN, OPEN, LEAVING, CLOSING, CLOSED = State  # enum attribute access is slow
ENDED_STATES: Final = (CLOSING, CLOSED)
"""The states in which the node sends nothing more."""
ENDING_STATES: Final = (LEAVING, *ENDED_STATES)
"""The states in which no request of the client counts."""


class StateRule(NamedTuple):
    """What may follow a state, how long it may last, and what the log says if it has lasted for so long."""

    successors: tuple[State, ...]
    timeout_ms: int = NEVER_MS
    timeout_reason: str = ""


STATE_RULES: Final = {
    HANDSHAKE: StateRule((HANDSHAKE, LOGGING_IN, *ENDING_STATES), HANDSHAKE_TIMEOUT_MS, "handshake_timeout"),
    LOGGING_IN: StateRule(
        (HANDSHAKE, OPEN, *ENDING_STATES), LOGIN_TIMEOUT_MS, "the login could not be checked in time"
    ),
    OPEN: StateRule(ENDING_STATES),
    LEAVING: StateRule(
        ENDED_STATES, CLOSE_DRAIN_TIMEOUT_MS, "the last frames could not be completed in time"
    ),
    CLOSING: StateRule(ENDED_STATES, CLOSE_TIMEOUT_MS),
    CLOSED: StateRule((CLOSED,)),
}


class Login(NamedTuple):
    """`password` may be a token or a ticket. `vhost` is empty unless the protocol tells it with the password."""

    mechanism: str
    user: str
    password: str
    vhost: str = ""


@dataclass(slots=True)
class ConnectionClosing:
    """Answer with `finish` when all earlier events are answered. Only `ConnectionClosed` may follow.

    `error` is None if the client has closed the connection.
    """

    error: AmqpError | None


@dataclass(slots=True)
class ConnectionClosed:
    """The connection has timed out, or was closed at once for a fault. No event follows. `reason` is for the log."""

    reason: str


"""The closed union of a protocol's own events. Its session matches each of them, and ends with `assert_never`."""
type EventsOf[Event] = list[Event | ConnectionClosing | ConnectionClosed]
Chunks = list[bytes | memoryview]
"""Output, in order. A large body is not copied into it: views refer to its log entry."""


def _always_allow_expansion(_size_bytes: int) -> bool:
    return True


class ProtocolConnection[Event](ABC):
    """The bytes of a client become events, and the answers of its session become bytes.

    After each call, take the output with `data_to_send`. Whatever a client sends, `receive_data` raises nothing.

    Attributes:
        now_ms: monotonic. Deadlines count from it, so set it before you accept a login.
        reading_paused: the node does not read the socket, so the client's silence does not count.
        client_closes_first: the client has asked for the end, and should be the one who closes the socket.
        may_expand: it asks this before it makes far more bytes than it has read, as by decompression.
        has_backlog: it was refused, or has done its share of work. `receive_data` must get b"" later.
        wanted_bytes: what it was refused.
        expanded_bytes: what it was allowed, and has not yet turned into events.
    """

    __slots__ = (
        "_buffer", "_chunks", "_deadline_ms", "_discards_input", "_error", "_gathered", "_heartbeats",
        "client_closes_first", "expanded_bytes", "has_backlog", "may_expand", "now_ms", "reading_paused", "state",
        "wanted_bytes",
    )  # fmt: skip

    heartbeat_frame: ClassVar = b""
    early_bytes_max: ClassVar = HANDSHAKE_BUFFER_BYTES_MAX
    """How much input may wait while the connection is LOGGING_IN."""

    def __init__(self, now_ms: int) -> None:
        self.state = HANDSHAKE
        self.now_ms = now_ms
        self.reading_paused = self.client_closes_first = self.has_backlog = self._discards_input = False
        self.may_expand: Callable[[int], bool] = _always_allow_expansion
        self.wanted_bytes = self.expanded_bytes = 0
        self._deadline_ms = now_ms + HANDSHAKE_TIMEOUT_MS  # of the present state
        self._heartbeats = Heartbeats()
        self._buffer = ReceiveBuffer()
        self._chunks: Chunks = []  # the output; always the same list, so that channels can share it
        self._gathered: Sized = ()  # answers that wait for `_write_gathered`; the subclass sets it once
        self._error: AmqpError | None = None  # for `finish`

    # What the subclass of a protocol does

    @abstractmethod
    def _parse_handshake(self, data: bytes, offset: int, events: EventsOf[Event]) -> int:
        """Parse one step of the handshake, and return the offset behind it. An AmqpError aborts the connection.

        An incomplete step goes into the buffer, and counts as parsed.
        """

    @abstractmethod
    def _read(self, data: bytes, events: EventsOf[Event]) -> None:
        """Parse all complete frames behind the handshake, and put the rest into the buffer. It may raise likewise."""

    @abstractmethod
    def _write_close_frames(self, error: AmqpError | None) -> int:
        """Write the last frames, in the words of the present state. Returns how long the socket stays open."""

    def is_bare_handshake(self, _data: bytes, /) -> bool:
        """Whether these first bytes are at most a login, which a busy node skips if the client has given up.

        Only a protocol whose first step is the login needs it. Any other first step is cheap to answer.
        """
        return False

    def _resume(self, data: bytes, _events: EventsOf[Event], /) -> bytes:
        """More bytes have come for the frame in the buffer. Returns what `_read` must parse."""
        return self._buffer.take(data)

    def _write_gathered(self) -> None:  # noqa: B027 - a protocol may have nothing to do
        """Write what `_gathered` holds, and empty it. Many answers of a turn may share a frame."""

    def _release(self) -> None:  # noqa: B027 - a protocol may have nothing to do
        """Let go of channels and the like, because nothing more is sent. It may be called again."""

    def _refuse_early_bytes(self, events: EventsOf[Event]) -> None:
        text = f"more than {self.early_bytes_max} bytes came before the connection was open"
        self._abort(ResourceError(text), events)

    def _time_out(self, reason: str, events: EventsOf[Event]) -> None:
        """By default, only a client that is LEAVING is told something."""
        if self.state is LEAVING:
            self.finish()
        else:
            self.lose()
        events.append(ConnectionClosed(reason))

    # Input

    @property
    def arrived_bytes(self) -> int:
        """What has come so far of the messages that the client has begun to send."""
        return self._buffer.size_bytes

    @property
    def partial_bytes(self) -> int:
        """The full size of these messages, or what waits for the login; 0 between messages."""
        return self._buffer.reserved_bytes

    def receive_data(self, data: bytes, now_ms: int) -> EventsOf[Event]:
        """Parse bytes from the client into events, in order. After a step of the login, call it again with b"".

        With a backlog, only b"" goes on.
        """
        events: EventsOf[Event] = []
        self.now_ms = now_ms
        if data:
            self._heartbeats.received_ms = now_ms
        if self._discards_input:
            return events
        if self.has_backlog and data:
            self._buffer.add(data)
            return events
        try:
            if self.state is OPEN:
                self._read(self._resume(data, events) if self._buffer.size_bytes else data, events)
            else:
                self._receive_before_open(data, events)
        except AmqpError as error:
            error.drop_traceback()
            self._abort(error, events)
        return events

    def _receive_before_open(self, data: bytes, events: EventsOf[Event]) -> None:
        if self.state is LOGGING_IN:
            self._buffer.add(data)
            if self._buffer.size_bytes > self.early_bytes_max:
                self._refuse_early_bytes(events)
            return
        data, offset = self._buffer.take(data), 0
        while self.state is HANDSHAKE and offset < len(data):  # what follows a step may have to wait
            offset = self._parse_handshake(data, offset, events)
        if self.state in (LEAVING, CLOSING) and not self._discards_input:
            self._read(data[offset:], events)
        elif not self._discards_input and offset < len(data):
            self._buffer.keep(data[offset:])

    def _discard_input(self) -> None:
        self._discards_input = True
        self._buffer.keep(b"")

    # Output

    @property
    def has_output(self) -> bool:
        """Whether there is anything to send, or the socket is to be closed."""
        return bool(self._chunks or self._gathered) or self.state is CLOSED

    def data_to_send(self) -> Chunks:
        """All output since the last call, in order."""
        if self._gathered:
            self._write_gathered()
        chunks = self._chunks[:]
        if chunks:
            del self._chunks[:]
            self._heartbeats.sent_ms = self.now_ms
        return chunks

    # Time

    @property
    def due_ms(self) -> int:
        """When to call `tick` next. Ask again after each change of the state."""
        return min(self._deadline_ms, self._heartbeats.due_ms)

    def is_client_late(self, now_ms: int) -> bool:
        """Whether `tick` would miss a heartbeat, or a step of the handshake."""
        return now_ms >= self._deadline_ms if self.state is HANDSHAKE else self._heartbeats.is_overdue(now_ms)

    def restart_timeout(self, now_ms: int) -> None:
        """The client's time begins anew, because the delay is the node's."""
        self.now_ms = self._heartbeats.received_ms = now_ms
        if self.state is HANDSHAKE:
            self._enter(HANDSHAKE)

    def tick(self, now_ms: int) -> EventsOf[Event]:
        """Send a heartbeat that is due, and end a connection whose client or session was silent for too long."""
        events: EventsOf[Event] = []
        self.now_ms, heartbeats = now_ms, self._heartbeats
        if self.reading_paused and self.state is HANDSHAKE:
            self._enter(HANDSHAKE)
        if self.reading_paused or self.state is not OPEN:
            heartbeats.received_ms = now_ms
        if heartbeats.is_client_dead(now_ms):
            self._time_out(
                f"missed heartbeats from client, timeout: {heartbeats.interval_ms // 1000}s", events
            )
        elif now_ms >= self._deadline_ms and self.state is CLOSING:
            self.lose()
        elif now_ms >= self._deadline_ms:
            self._time_out(STATE_RULES[self.state].timeout_reason, events)
        elif heartbeats.is_due(now_ms):
            heartbeats.sent_ms = now_ms
            self._chunks.append(self.heartbeat_frame)
        return events

    def _enter(self, state: State, timeout_ms: int = 0) -> None:
        """`timeout_ms` takes the place of that in `STATE_RULES`."""
        assert state in STATE_RULES[self.state].successors, (self.state, state)
        self.state = state
        self._deadline_ms = min(self.now_ms + (timeout_ms or STATE_RULES[state].timeout_ms), NEVER_MS)
        if state in ENDED_STATES:
            self._heartbeats.begin(0, self.now_ms, send_ms=0)
            self._release()
            # Otherwise it and its session keep each other in memory for a while.
            self.may_expand = _always_allow_expansion

    # The end

    @property
    def is_leaving(self) -> bool:
        """Whether the connection waits for `finish`."""
        return self.state is LEAVING

    @property
    def closing(self) -> bool:
        """True: close the socket when all output is sent."""
        return self.state is CLOSED

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        """Take no more requests, and emit no event. Close with an error at `finish`, or at the deadline.

        A connection that is already leaving keeps its reason, and one that is not open yet closes at once.
        """
        if self.state is OPEN:
            self._enter(LEAVING)
            self._error, self._deadline_ms = self._error or error, deadline_ms
        elif self.state is LEAVING:
            self._deadline_ms = min(self._deadline_ms, deadline_ms)
        else:
            self.fail(error)

    def finish(self) -> None:
        """All earlier requests of a connection that is LEAVING are answered."""
        if self.state is LEAVING:
            self._close(self._error)

    def fail(self, error: AmqpError) -> None:
        """Close the connection with an error now, and emit no event."""
        if self.state not in ENDED_STATES:
            self._close(error)

    def lose(self) -> None:
        """Close the connection without a word or an event, for example because the socket is gone."""
        self._enter(CLOSED)
        self._discard_input()

    def _leave(self, error: AmqpError | None, events: EventsOf[Event]) -> None:
        """Close once the session has answered all earlier events. The first reason counts."""
        if self.state not in ENDING_STATES:
            self._enter(LEAVING)
            self._error = error
            events.append(ConnectionClosing(error))

    def _abort(self, error: AmqpError, events: EventsOf[Event]) -> None:
        self.fail(error)
        events.append(ConnectionClosed(error.text.strip()))

    def _close(self, error: AmqpError | None) -> None:
        if isinstance(error, ResourceError) and self.partial_bytes:
            self._discard_input()  # to find its answer, the node would keep a frame of each client that it refuses
        if wait_ms := self._write_close_frames(error):
            self._enter(CLOSING, wait_ms)
        else:
            self.lose()
