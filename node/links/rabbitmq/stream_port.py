"""A client of the stream protocol that reads one stream of RabbitMQ, without IO.

The socket is read only while no chunk waits, and a batch is decompressed only when the budget has room for it.
"""

import struct
import zlib
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from node.links.amqp.stream_tail import EMPTY_WAIT_MS, OFFSET_KEY, WAIT_MS, Tail
from node.links.budget import Intake
from node.links.connection import LinkConnection
from node.links.interfaces import LinkContext
from node.links.uri import Uri
from node.message.field_types import Table, Timestamp
from node.protocols.stream.wire import frames
from node.protocols.stream.wire.codes import RESPONSE_BIT, Code, Key
from node.protocols.stream.wire.requests import OffsetKind

STREAM_PORT_OPTION: Final = "stream_port"
"""An option of the URI."""
PORTS: Final = {"amqp": 5552, "amqps": 5551}
CREDIT_CHUNKS: Final = 100
FRAME_BYTES_MAX: Final = 256 << 20
"""RabbitMQ sends a chunk in one frame, whatever size was agreed."""
HEARTBEAT_S: Final = 30
_MESSAGE_SUBSCRIPTION, _TAIL_SUBSCRIPTION = 0, 1
"""The ids of the two subscriptions, and the correlation ids of their requests."""
_CHUNK_AT: Final = frames.HEAD.size + 1
_ENTRIES_AT: Final = frames.DELIVER_HEAD_BYTES[1]

ChunkReader = Callable[[bytes, int, int], Iterator[tuple[int, bytes] | int]]
"""Takes entries, their first offset and the first one that is wanted. Yields messages with their offsets.

Before it needs more memory, it yields how many bytes in all."""


def stream_port_of(uri: Uri) -> int:
    """0: there is none."""
    return int(uri.options.get(STREAM_PORT_OPTION, PORTS[uri.scheme]))


class StreamPortClient(LinkConnection):
    """A `Feed`. `server` is how the broker has described itself over AMQP. It calls `on_event` after each change.

    Attributes:
        failure: why it has closed itself.
        chunk_intake: holds the room of the first chunk, and of its decompressed batch.
    """

    protocol = "the stream protocol"
    heartbeat = frames.HEARTBEAT

    def __init__(
        self,
        context: LinkContext,
        uri: Uri,
        server: Table,
        on_event: Callable[[], None],
        read_chunk: ChunkReader | None = None,
    ) -> None:
        """Without `read_chunk`, it only searches tails."""
        super().__init__(context, uri)
        self._read_chunk = read_chunk
        self._on_event = on_event
        self._cluster_name = server.get("cluster_name")
        self.failure = ""
        self.is_open = self.is_subscribed = self._wants_messages = False
        self._buffer = bytearray()
        self._chunks: deque[Iterator[tuple[int, bytes] | int]] = deque()
        self.chunk_intake = Intake(context.budget, lambda: None)
        self._first_wanted_offset = 0  # a chunk may begin before the offset that was asked for
        self._tail: Tail | None = None
        self._tail_wait_ms: int | None = None  # only while it waits for the last chunk
        self._ask(
            Key.PEER_PROPERTIES, _encode_map({"product": "Warren", "connection_name": self.context.title})
        )

    @property
    def is_searching_tail(self) -> bool:
        return self._tail_wait_ms is not None

    def subscribe(self, stream: str, arguments: Table) -> None:
        """`arguments` are those of a consumer of AMQP 0-9-1, from `StreamCursor.resume`."""
        start, values = arguments[OFFSET_KEY], arguments.get("x-stream-filter", [])
        assert isinstance(start, int)
        self.is_subscribed = self._wants_messages = True
        self._first_wanted_offset = 0 if isinstance(start, Timestamp) else start
        place = (
            (OffsetKind.TIMESTAMP, start * 1000)
            if isinstance(start, Timestamp)
            else (OffsetKind.OFFSET, start)
        )
        listed = values if isinstance(values, list) else [values]
        filters = {f"filter.{at}": str(value) for at, value in enumerate(listed)}
        if filters and arguments.get("x-stream-match-unfiltered"):
            filters["match-unfiltered"] = "true"
        self._subscribe(
            _MESSAGE_SUBSCRIPTION, stream, struct.pack(">HQH", *place, CREDIT_CHUNKS) + _encode_map(filters)
        )

    def unsubscribe(self) -> None:
        self._wants_messages = False
        self._chunks.clear()
        self._reserve_memory(0)
        self._ask(Key.UNSUBSCRIBE, _MESSAGE_SUBSCRIPTION.to_bytes())
        self._pause_or_resume()

    def take(self) -> tuple[int, bytes] | None:
        """The next message with its offset. Raises StreamError if it is damaged or too large."""
        while self._chunks and self.chunk_intake.is_reading:
            taken = next(self._chunks[0], 0)
            if isinstance(taken, tuple):
                return taken
            self._reserve_memory(taken)
            if not taken:
                self._chunks.popleft()
                self.write(frames.frame(Key.CREDIT, struct.pack(">BH", _MESSAGE_SUBSCRIPTION, 1)))
        self._pause_or_resume()
        return None

    def search_tail(self, stream: str, count: int | None) -> Tail:
        """One at a time. The result `is_done` at a later event."""
        self._tail = Tail(count, self.context.now_ms())
        self._subscribe(_TAIL_SUBSCRIPTION, stream, struct.pack(">HH", OffsetKind.LAST, 1) + _encode_map({}))
        return self._tail

    # -- LinkConnection

    def close(self) -> None:
        super().close()
        self._chunks.clear()
        self.chunk_intake.close()

    def tick(self) -> None:
        super().tick()
        wait_ms = self._tail_wait_ms
        if (
            wait_ms is not None
            and self.intake.is_reading
            and self.context.now_ms() >= self._read_ms + wait_ms
        ):
            self._end_search()

    @property
    def _awaits_answer(self) -> bool:
        return False  # an answer may wait behind many chunks

    def _send_close(self) -> None:
        self.write(frames.close(Code.OK, "OK"))

    def on_failure(self, reason: str) -> None:
        self.failure = f"the stream port {self.uri.port}{reason.removeprefix(str(self.uri))}"
        self._on_event()

    def received(self, data: bytes) -> None:
        self._read_ms = self.context.now_ms()
        buffer = self._buffer
        buffer += data
        while len(buffer) >= frames.HEAD.size and not self.is_closed:
            size_bytes, key, _ = frames.HEAD.unpack_from(buffer)
            if not 4 <= size_bytes <= FRAME_BYTES_MAX:
                self.fail("the answer is not the stream protocol: check the port, and whether it has TLS")
            elif len(buffer) < 4 + size_bytes:
                if not self.intake.expected_bytes:
                    self.intake.expect(size_bytes)
                break
            else:
                frame = bytes(buffer[: 4 + size_bytes])
                del buffer[: 4 + size_bytes]
                self.intake.expect(0)
                try:
                    self._handle(key, frame)
                except struct.error, ValueError, IndexError:
                    self.fail("the broker breaks the protocol: a malformed frame")
        if not self.is_closed:
            self._on_event()
            self._pause_or_resume()
            self.intake.after_read()

    # -- frames

    def _handle(self, key: int, frame: bytes) -> None:
        if key == Key.DELIVER:
            self._on_chunk(frame)
        elif key == Key.TUNE:
            heartbeat_s = 0 if self.uri.options.get("heartbeat") == "0" else HEARTBEAT_S
            self._write_idle_ms, self._read_idle_ms = 500 * heartbeat_s, 2_000 * heartbeat_s
            self.write(frames.frame(Key.TUNE | RESPONSE_BIT, frame[8:12], heartbeat_s.to_bytes(4)))
            self._ask(Key.OPEN, frames.string(self.uri.vhost or "/"))
        elif key == Key.METADATA_UPDATE:
            self.fail("the stream was deleted, or has left this node")
        elif key == Key.CLOSE:
            self.fail(f"the broker has closed the connection: {frame[16:].decode(errors='replace')}")
        elif key & RESPONSE_BIT and key != Key.CREDIT | RESPONSE_BIT:
            subscription, code = struct.unpack_from(">IH", frame, frames.HEAD.size)
            if code == Code.OK:
                self._on_response(key ^ RESPONSE_BIT, subscription, frame)
            else:
                self.fail(f"{Key(key ^ RESPONSE_BIT).name} was refused with {Code(code).name}")

    def _on_response(self, key: int, subscription: int, frame: bytes) -> None:
        if key == Key.PEER_PROPERTIES:
            # Behind a port mapping it may be another broker, which must not get the password.
            if frames.string("cluster_name") + frames.string(str(self._cluster_name)) not in frame:
                self.fail(f"it is not the cluster {self._cluster_name!r}")
            self._ask(Key.SASL_HANDSHAKE)
        elif key == Key.SASL_HANDSHAKE:
            self._log_in()
        elif key == Key.OPEN:
            self.is_open = self._is_logged_in = True
        elif key == Key.UNSUBSCRIBE and subscription == _MESSAGE_SUBSCRIPTION:
            self.is_subscribed = False
        elif subscription == _TAIL_SUBSCRIPTION and self._tail is not None:
            self._tail.is_done = key == Key.UNSUBSCRIBE
            if key == Key.SUBSCRIBE:
                self._tail_wait_ms = EMPTY_WAIT_MS if self._tail.count == 0 else WAIT_MS

    def _log_in(self) -> None:
        user, password = ["guest" if each is None else each for each in (self.uri.user, self.uri.password)]
        mechanism, response = "PLAIN", f"\0{user}\0{password}".encode()
        if self.uri.options.get("auth_mechanism", "").upper() == "EXTERNAL":
            mechanism, response = "EXTERNAL", b""
        self._ask(Key.SASL_AUTHENTICATE, frames.string(mechanism), len(response).to_bytes(4), response)

    def _on_chunk(self, frame: bytes) -> None:
        _, kind, _, count, _, _, first, crc, size_bytes = frames.CHUNK_HEAD.unpack_from(frame, _CHUNK_AT)
        entries = frame[_ENTRIES_AT : _ENTRIES_AT + size_bytes]
        if kind or zlib.crc32(entries) != crc:
            self.fail(f"the chunk at offset {first} is damaged")
        elif frame[_CHUNK_AT - 1] == _MESSAGE_SUBSCRIPTION:
            if self._wants_messages:
                assert self._read_chunk is not None
                self._chunks.append(self._read_chunk(entries, first, self._first_wanted_offset))
        elif self._tail is not None and self._tail_wait_ms is not None:
            self._tail.end = first + count
            self._end_search()

    def _end_search(self) -> None:
        self._tail_wait_ms = None
        self._ask(Key.UNSUBSCRIBE, _TAIL_SUBSCRIPTION.to_bytes(), subscription=_TAIL_SUBSCRIPTION)

    def _subscribe(self, subscription: int, stream: str, rest: bytes) -> None:
        self._ask(
            Key.SUBSCRIBE, subscription.to_bytes(), frames.string(stream), rest, subscription=subscription
        )

    def _ask(self, key: Key, *content: bytes, subscription: int = _MESSAGE_SUBSCRIPTION) -> None:
        self.write(frames.frame(key, subscription.to_bytes(4), *content))

    def _reserve_memory(self, size_bytes: int) -> None:
        self.chunk_intake.expect(size_bytes)
        self.chunk_intake.after_read()

    def _pause_or_resume(self) -> None:
        self.intake.request_reading(is_reading=not self._chunks, needs_answers=not self._wants_messages)


def _encode_map(entries: Mapping[str, str]) -> bytes:
    pairs = [frames.string(name) + frames.string(value) for name, value in entries.items()]
    return len(pairs).to_bytes(4) + b"".join(pairs)
