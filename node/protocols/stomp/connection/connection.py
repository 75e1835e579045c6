"""One STOMP connection, from its first byte to its last frame.

An error waits in LEAVING until the frames before it have their receipts. So the client knows which of its messages are
stored.
"""

from typing import Any, Final, NamedTuple

from node.connection.lifecycle import (
    CLOSED,
    HANDSHAKE,
    LEAVING,
    LOGGING_IN,
    OPEN,
    Chunks,
    ProtocolConnection,
    State,
)
from node.errors import AmqpError, ConnectionForced, FrameError, PreconditionFailed
from node.limits import STOMP_HEAD_BYTES_MAX
from node.protocols.stomp.connection.events import Connect, Disconnect, Event, Events
from node.protocols.stomp.connection.receipts import Receipts
from node.protocols.stomp.connection.requests import Requests, SessionNaming
from node.protocols.stomp.connection.subscriptions import Subscriptions
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.wire.acks import scan_acks
from node.protocols.stomp.wire.errors import StompError
from node.protocols.stomp.wire.frames import (
    HEARTBEAT,
    V10,
    VERSIONS,
    Frame,
    Incomplete,
    connected_frame,
    error_frame,
    parse_unsigned,
    read_frame,
    skip_gap,
    text_of,
    unescape_known,
)
from node.protocols.stomp.wire.sends import scan_sends

SEND_INTERVAL_MS_MIN: Final = 1000
INTERVAL_MS_MAX: Final = (1 << 31) - 1


class NegotiatedTerms(NamedTuple):
    """The intervals are those of the node's heartbeats, and of the client's. 0: there are none."""

    version: str = V10
    send_ms: int = 0
    receive_ms: int = 0


class Connection(ProtocolConnection[Event]):
    """It is also the `ChannelHandle` of its only channel."""

    __slots__ = ("_closing_seq", "_options", "_requests", "negotiated", "number", "receipts", "session")

    heartbeat_frame = HEARTBEAT

    def __init__(self, options: StompOptions, now_ms: int) -> None:
        super().__init__(now_ms)
        self._options = options
        self._requests: Requests | None = None  # only while OPEN
        self._closing_seq = 0  # of the frame that ends the connection; 0: none with a number does
        self.negotiated = NegotiatedTerms()
        self.receipts = Receipts()
        self.number = 0
        self.session: Any = None

    # Input

    def is_bare_handshake(self, data: bytes) -> bool:
        return not data.partition(b"\0")[2].strip(b"\r\n")

    def _parse_handshake(self, data: bytes, offset: int, events: Events) -> int:
        frame = self._read_frame(data, skip_gap(data, offset), None, STOMP_HEAD_BYTES_MAX)
        if frame is None:
            return len(data)
        self.negotiated, connect = negotiate(frame, self._options.heartbeat_ms_min)
        self._enter(LOGGING_IN)
        events.append(connect)
        return skip_gap(data, frame.end)

    def _refuse_early_bytes(self, events: Events) -> None:
        self._abort(FrameError(f"more than {self.early_bytes_max} bytes came before CONNECTED"), events)

    def _read(self, data: bytes, events: Events) -> None:
        requests, offset, receipt = self._requests, 0, None
        assert requests is not None, "in any other state than OPEN, input is discarded"
        try:
            while True:
                receipt = None
                offset = self._read_sends_and_acks(requests, data, skip_gap(data, offset))
                frame = self._read_frame(data, offset, self.negotiated.version, self._options.body_bytes_max)
                if frame is None:
                    break
                offset, receipt = frame.end, frame.headers.get(b"receipt")
                if frame.command == b"DISCONNECT":
                    self._closing_seq = requests.step(Disconnect(), receipt)
                    self.leave()
                    break
                requests.handle(frame)
        except AmqpError as error:
            error.drop_traceback()
            requests.step(error, receipt)
            self.leave()
        events += requests.events
        requests.events = []

    def _read_sends_and_acks(self, requests: Requests, data: bytes, offset: int) -> int:
        """The hot path. Returns the offset of the first frame that it does not take."""
        version, bytes_max = self.negotiated.version, self._options.body_bytes_max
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
            self._buffer.keep(data[offset:], *frame)
            return None
        return frame

    # Output

    def accept(self, names: SessionNaming) -> Subscriptions:
        """The client has logged in. Call `receive_data` next, for what it has sent meanwhile."""
        version, send_ms, receive_ms = self.negotiated
        self._enter(OPEN)
        self._requests = Requests(self, self.receipts, version, names)
        self._heartbeats.begin(receive_ms, self.now_ms, send_ms=send_ms)
        server, intervals_ms = self._options.server, (send_ms, receive_ms)
        self.send(
            [connected_frame(version, server=server, session=names.session_id, heartbeat_ms=intervals_ms)]
        )
        return self._requests.subscriptions

    def send(self, frames: list[bytes]) -> None:
        if self.state is not CLOSED:
            self._chunks += frames

    def data_to_send(self) -> Chunks:
        """On a WebSocket, each element is one frame."""
        output = super().data_to_send()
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
                self.set_closing_error(error, min(wanting))
        self.send(self.receipts.done(ranges, self.negotiated.version))

    def refuse(self, error: AmqpError, seq: int) -> None:
        """Answer one frame with an error, and go on."""
        self.send(self.receipts.refuse(seq, error, self.negotiated.version))

    # The end

    @property
    def is_failing(self) -> bool:
        return self._error is not None

    def set_closing_error(self, error: AmqpError, seq: int) -> None:
        """Set the error for `finish`: that of the first frame from `seq` on which gets no answer. The earliest wins."""
        if self._error is None or (seq and not 0 < self._closing_seq <= seq):
            self._error, self._closing_seq = error, seq

    def leave(self) -> None:
        """Emit no more events, and wait for `finish`."""
        if self.state is OPEN:
            self._enter(LEAVING)

    def finish(self) -> None:
        """The channel calls this before the session does. Only then are the client's private queues gone."""
        if self.session is not None:
            return
        if self._error is None:
            self.confirm([(self._closing_seq, self._closing_seq)])
        else:
            receipt = self.receipts.id_of(
                self._closing_seq and max(self._closing_seq, self.receipts.oldest_seq)
            )
            self.send([error_frame(self._error, receipt, self.negotiated.version)])
        self.lose()

    def _write_close_frames(self, error: AmqpError | None) -> int:
        assert error is not None, "`finish` answers a DISCONNECT"
        self.send([error_frame(error, None, self.negotiated.version)])
        return 0

    def _time_out(self, reason: str, events: Events) -> None:
        if self.state is HANDSHAKE:
            reason = "no CONNECT frame has come in time"
        elif self.state is OPEN:
            reason = f"missed heartbeats from client, interval: {self.negotiated.receive_ms} ms"
        self._abort(self._error or ConnectionForced(reason), events)

    def _enter(self, state: State, timeout_ms: int = 0) -> None:
        super()._enter(state, timeout_ms)
        if state in (LEAVING, CLOSED):
            self._requests = None
            self._discard_input()


def negotiate(frame: Frame, receive_ms_min: int) -> tuple[NegotiatedTerms, Connect]:
    """Read the version, heartbeats and credentials of the first frame, parsed without a version. Raises StompError."""
    if frame.command not in (b"CONNECT", b"STOMP"):
        raise StompError("Illegal command", "You must log in using CONNECT first")
    offered = {text_of(each.strip()) for each in frame.headers.get(b"accept-version", b"1.0").split(b",")}
    version = max(offered.intersection(VERSIONS), default=None)
    if version is None:
        raise StompError("Version mismatch", f"Supported versions are {','.join(VERSIONS)}\n")
    match [parse_unsigned(each) for each in frame.headers.get(b"heart-beat", b"0,0").split(b",", 2)]:
        case [int(promised_ms), int(wanted_ms)]:
            intervals_ms = (
                _clamp_heartbeat_ms(wanted_ms, SEND_INTERVAL_MS_MIN),
                _clamp_heartbeat_ms(promised_ms, receive_ms_min),
            )
        case _:
            raise StompError("Bad CONNECT", "'heart-beat' must be two numbers, such as 10000,10000")
    values = [_header_value(frame, name, version) for name in (b"login", b"passcode", b"host")]
    return NegotiatedTerms(version, *intervals_ms), Connect(*values)


def _clamp_heartbeat_ms(asked_ms: int, ms_min: int) -> int:
    return asked_ms and min(max(asked_ms, ms_min), INTERVAL_MS_MAX)


def _header_value(frame: Frame, name: bytes, version: str) -> str | None:
    """CONNECT has no escapes. The specification leaves open whether STOMP has them, and stomp.py writes them."""
    value = frame.headers.get(name)
    if value is None:
        return None
    if version == V10:
        return text_of(value.lstrip(b" "))
    return text_of(unescape_known(value) if frame.command == b"STOMP" else value)
