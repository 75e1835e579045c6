"""Finds the newest message of a stream, by reading from `last`.

No count tells it: RabbitMQ's is seconds old, and includes offsets without a message. RabbitMQ sends its whole last
chunk before it handles a cancel, so the last delivery is the newest message.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from node.errors import AmqpError
from node.links.amqp.client import PREFETCH_MAX, AmqpClient, Script
from node.links.ends import Message
from node.message.properties import decode_only_headers
from node.protocols.amqp091.wire import methods

OFFSET_KEY: Final = "x-stream-offset"
"""An argument of a consumer, and a header of its deliveries."""
ORIGINAL_OFFSET_HEADER: Final = "x-original-stream-offset"
OFFSET_MAX: Final = 1 << 61
WAIT_MS: Final = 5_000
EMPTY_WAIT_MS: Final = 1_000
"""Nothing says that no message will come. So it waits: if the stream counts some, and if it counts none."""
_CONSUMER_TAG: Final = "tail"


class StreamError(Exception):
    """The source fails with this text."""


def offset_of(message: Message) -> int | None:
    try:
        offset = decode_only_headers(message.header).get(OFFSET_KEY)
    except AmqpError:
        return None
    return int(offset) if isinstance(offset, int) and 0 <= offset <= OFFSET_MAX else None


@dataclass
class Tail:
    """The end of a stream.

    Attributes:
        count: of the stream's messages, as the broker has it. None: it does not tell.
        end: the offset behind the newest message. None: no message has come.
    """

    count: int | None
    began_ms: int
    newest: Message | None = None
    end: int | None = None
    is_done: bool = False


class TailSearch(Tail):
    """One search, on the client's channel for requests. It needs `tick`, and what the client gets by `on_peeked`."""

    def __init__(
        self, client: AmqpClient, queue: str, count: int | None, on_done: Callable[[], None] = lambda: None
    ) -> None:
        self._client, self._queue, self._on_done = client, queue, on_done
        super().__init__(count, client.context.now_ms())
        self._deadline_ms: int | None = None  # only while it waits

    def start(self) -> Script:
        client = self._client
        yield methods.BasicQos(prefetch_count=1 if client.is_numbered else PREFETCH_MAX)
        yield methods.BasicConsume(0, self._queue, _CONSUMER_TAG, arguments={OFFSET_KEY: "last"})
        self._deadline_ms = client.context.now_ms() + (EMPTY_WAIT_MS if self.count == 0 else WAIT_MS)
        if client.is_numbered and self.count == 0:  # Warren's count is exact
            self._stop_waiting()

    def peeked(self, message: Message) -> None:
        self.newest = message
        self._stop_waiting()

    def tick(self) -> None:
        if self._deadline_ms is not None and self._client.context.now_ms() >= self._deadline_ms:
            self._stop_waiting()

    def _stop_waiting(self) -> None:
        if self._deadline_ms is not None:
            self._deadline_ms = None
            self._client.run(self._finish())

    def _finish(self) -> Script:
        yield methods.BasicCancel(_CONSUMER_TAG)
        if self.newest is not None:
            # Not an ack: a queue may have taken the stream's name. Nor a nack: for that, a stream of RabbitMQ
            # before 3.13 closes the connection.
            yield from self._client.release_peeked()
            offset = offset_of(self.newest)
            self.end = None if offset is None else offset + 1
        self.is_done = True
        self._on_done()
