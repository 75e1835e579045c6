"""One STOMP connection, from its first byte to its last frame.

Its states follow each other in the order of `State`, and any but the last may be skipped. An error waits in LEAVING
until the frames before it have their receipts. So the client knows which of its messages are stored.
"""

from enum import Enum, auto
from typing import Any, Final

from node.connection.heartbeats import Heartbeats
from node.errors import AmqpError, ConnectionForced, FrameError, PreconditionFailed
from node.limits import (
    HANDSHAKE_TIMEOUT_MS,
    LEAVING_TIMEOUT_MS,
    NEVER_MS,
    STOMP_HEAD_BYTES_MAX,
    STOMP_LOGIN_TIMEOUT_MS,
    UNREAD_BYTES_MAX,
)
from node.protocols.stomp.connection.events import Closed, Disconnect
from node.protocols.stomp.connection.handshake import Agreement, negotiate
from node.protocols.stomp.connection.receipts import Receipts
from node.protocols.stomp.connection.receive_buffer import ReceiveBuffer
from node.protocols.stomp.connection.requests import Names, Requests
from node.protocols.stomp.connection.subscriptions import Subscriptions
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.wire.acks import scan_acks
from node.protocols.stomp.wire.frames import (
    HEARTBEAT,
    Frame,
    Incomplete,
    connected_frame,
    error_frame,
    read_frame,
    skip_gap,
)
from node.protocols.stomp.wire.sends import scan_sends


class State(Enum):
    NEW = auto()
    LOGGING_IN = auto()  # input is kept
    RUNNING = auto()
    LEAVING = auto()  # input is dropped, and earlier frames are still answered
    CLOSED = auto()


NEW, LOGGING_IN, RUNNING, LEAVING, CLOSED = State

_TIMEOUTS: Final = {
    NEW: "no CONNECT frame has come in time",
    LOGGING_IN: "the login could not be checked in time",
    LEAVING: "the last frames could not be completed in time",
}


class Connection:
    """A `CoreWithChannels`, and the `ChannelHandle` of its only channel."""

    __slots__ = (
        "_buffer", "_deadline_ms", "_error", "_heartbeats", "_last_seq", "_now_ms", "_options", "_output",
        "_requests", "agreement", "number", "reading_paused", "receipts", "session", "state",
    )  # fmt: skip

    client_closes_first = False

    def __init__(self, options: StompOptions, now_ms: int) -> None:
        self._options = options
        self._now_ms = now_ms
        self._deadline_ms = now_ms + HANDSHAKE_TIMEOUT_MS
        self._buffer = ReceiveBuffer()
        self._output: list[bytes] = []
        self._heartbeats = Heartbeats()
        self._requests: Requests | None = None  # only while RUNNING
        self._error: AmqpError | None = None  # for `finish`
        self._last_seq = 0  # of the frame that ends the connection; 0: none with a number does
        self.state = NEW
        self.agreement = Agreement()
        self.receipts = Receipts()
        self.number = 0
        self.session: Any = None
        self.reading_paused = False

    @property
    def arrived_bytes(self) -> int:
        return self._buffer.size_bytes

    @property
    def partial_bytes(self) -> int:
        return self._buffer.reserved_bytes

    @property
    def is_leaving(self) -> bool:
        return self.state is LEAVING

    @property
    def closing(self) -> bool:
        return self.state is CLOSED

    # Input

    def receive_data(self, data: bytes, now_ms: int) -> list[object]:
        self._now_ms = self._heartbeats.received_ms = now_ms
        if (requests := self._requests) is not None:
            self._read_requests(requests, self._buffer.take(data))
            events, requests.events = requests.events, []
            return events
        if self.state is NEW:
            try:
                return self._read_connect(self._buffer.take(data))
            except AmqpError as error:
                return self._abort(error)
        if self.state is LOGGING_IN:
            self._buffer.keep(data)
            if self.partial_bytes > UNREAD_BYTES_MAX:
                return self._abort(FrameError(f"more than {UNREAD_BYTES_MAX} bytes came before CONNECTED"))
        return []

    def _read_connect(self, data: bytes) -> list[object]:
        frame = self._read_frame(data, skip_gap(data, 0), None, STOMP_HEAD_BYTES_MAX)
        if frame is None:
            return []
        self.agreement, connect = negotiate(frame, self._options.heartbeat_ms_min)
        self._enter(LOGGING_IN, self._now_ms + STOMP_LOGIN_TIMEOUT_MS)
        self._buffer.keep(data[skip_gap(data, frame.end) :])
        return [connect]

    def _read_requests(self, requests: Requests, data: bytes) -> None:
        offset, receipt = 0, None
        try:
            while True:
                receipt = None
                offset = self._read_plain(requests, data, skip_gap(data, offset))
                frame = self._read_frame(data, offset, self.agreement.version, self._options.body_bytes_max)
                if frame is None:
                    return
                offset, receipt = frame.end, frame.headers.get(b"receipt")
                if frame.command == b"DISCONNECT":
                    self._last_seq = requests.step(Disconnect(), receipt)
                    break
                requests.handle(frame)
        except AmqpError as error:
            error.drop_traceback()
            requests.step(error, receipt)
        self._enter(LEAVING, self._now_ms + LEAVING_TIMEOUT_MS)

    def _read_plain(self, requests: Requests, data: bytes, offset: int) -> int:
        """The hot path. Returns the offset of the first frame that it does not take."""
        version, bytes_max = self.agreement.version, self._options.body_bytes_max
        while True:
            start = offset
            if data.startswith(b"SEND", offset):
                sends, offset = scan_sends(data, offset, version, bytes_max, requests.names.resolve)
                if sends.runs:
                    requests.publish(sends)
            elif data.startswith(b"ACK", offset):
                ranges, offset = scan_acks(data, offset, version)
                requests.settle(ranges)
            if offset == start:
                return offset

    def _read_frame(self, data: bytes, offset: int, version: str | None, bytes_max: int) -> Frame | None:
        if offset == len(data):
            return None
        frame = read_frame(data, offset, version, bytes_max)
        if isinstance(frame, Incomplete):
            self._buffer.keep(data[offset:], frame)
            return None
        return frame

    # Time

    @property
    def due_ms(self) -> int:
        return NEVER_MS if self.state is CLOSED else min(self._deadline_ms, self._heartbeats.due_ms)

    def tick(self, now_ms: int) -> list[object]:
        self._now_ms = now_ms
        if now_ms >= self._deadline_ms:
            return self._abort(self._error or ConnectionForced(_TIMEOUTS[self.state]))
        if self.reading_paused:
            self._heartbeats.received_ms = now_ms
        if self._heartbeats.is_client_dead(now_ms):
            interval_ms = self._heartbeats.interval_ms
            return self._abort(ConnectionForced(f"missed heartbeats from client, interval: {interval_ms} ms"))
        if self._heartbeats.is_due(now_ms):
            self.send([HEARTBEAT])
        return []

    # Output

    def accept(self, names: Names, now_ms: int) -> Subscriptions:
        """The client has logged in. Call `receive_data` next, for what it has sent meanwhile."""
        version, send_ms, receive_ms = self.agreement
        self._now_ms = now_ms
        self._enter(RUNNING, NEVER_MS)
        self._requests = Requests(self, self.receipts, version, names)
        self._heartbeats.begin(receive_ms, now_ms, send_ms=send_ms)
        server, intervals_ms = self._options.server, (send_ms, receive_ms)
        self.send(
            [connected_frame(version, server=server, session=names.session_id, heartbeat_ms=intervals_ms)]
        )
        return self._requests.subscriptions

    def send(self, frames: list[bytes]) -> None:
        if frames and self.state is not CLOSED:
            self._output += frames
            self._heartbeats.sent_ms = self._now_ms

    @property
    def has_output(self) -> bool:
        return bool(self._output)

    def data_to_send(self) -> list[bytes]:
        """On a WebSocket, each element is one frame."""
        output, self._output = self._output, []
        return output if self._options.is_websocket or not output else [b"".join(output)]

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        """A refused message that wants a receipt gets an error in its place: call `leave` if `is_failing`."""
        if not ok:
            numbers = [seq for first, last in ranges for seq in range(first, last + 1)]
            ranges = [(seq, seq) for seq in numbers if self.receipts.id_of(seq) is None]
            if wanting := [seq for seq in numbers if self.receipts.id_of(seq) is not None]:
                error = PreconditionFailed(
                    "a queue has refused the message: it is full, or cannot be reached"
                )
                self.blame(error, min(wanting))
        self.send(self.receipts.done(ranges, self.agreement.version))

    def refuse(self, error: AmqpError, seq: int) -> None:
        """Answer one frame with an error, and go on."""
        self.send(self.receipts.refuse(seq, error, self.agreement.version))

    # The end

    @property
    def is_failing(self) -> bool:
        return self._error is not None

    def blame(self, error: AmqpError, seq: int) -> None:
        """Set the error for `finish`: that of the first frame from `seq` on which gets no answer. The earliest wins."""
        if self._error is None or (seq and not 0 < self._last_seq <= seq):
            self._error, self._last_seq = error, seq

    def leave(self, deadline_ms: int) -> None:
        """Emit no more events, and wait for `finish`."""
        if self.state is not CLOSED:
            self._enter(LEAVING, min(deadline_ms, self._deadline_ms))

    def close_later(self, error: AmqpError, deadline_ms: int) -> None:
        if self.state is not LEAVING:
            self.blame(error, 0)
        self.leave(deadline_ms)

    def finish(self) -> None:
        """The channel calls this before the session does. Only then are the client's private queues gone."""
        if self.session is not None:
            return
        if self._error is None:
            self.confirm([(self._last_seq, self._last_seq)])
        else:
            receipt = self.receipts.id_of(self._last_seq and max(self._last_seq, self.receipts.oldest_seq))
            self.send([error_frame(self._error, receipt, self.agreement.version)])
        self.lose()

    def fail(self, error: AmqpError) -> None:
        self.send([error_frame(error, None, self.agreement.version)])
        self.lose()

    def lose(self) -> None:
        self._enter(CLOSED, NEVER_MS)

    def _abort(self, error: AmqpError) -> list[object]:
        self.fail(error)
        return [Closed(error.text.strip())]

    def _enter(self, state: State, deadline_ms: int) -> None:
        assert state.value >= self.state.value, (self.state, state)
        self.state, self._deadline_ms = state, deadline_ms
        if state in (LEAVING, CLOSED):
            self._requests = None
            self._heartbeats.interval_ms = 0  # the client may fall silent
            self._buffer.clear()
