"""A source that skips no compressed batch in a stream of RabbitMQ.

RabbitMQ gives such batches only to the stream protocol. A reader of AMQP sees a gap in the offsets, as it does for a
stored offset, or a last chunk without a message. At the first such sign this source turns to the stream port, and
fails if that cannot be had. If the URI names the port, it reads there from the start. A link that has begun under
release 1.0 must keep running, so without the port it only reports its gaps.

The connection of AMQP 0-9-1 stays, for the counts and the clean-up.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final, Protocol

from node.errors import AmqpError, FrameError
from node.limits import STREAM_SUB_ENTRY_BYTES_MAX
from node.links.amqp.client import Script
from node.links.amqp.source import AmqpSource, SourceOptions
from node.links.amqp.stream_cursor import STREAM_REPLACED_TEXT, StreamCursor
from node.links.amqp.stream_tail import StreamError, Tail, offset_of
from node.links.ends import Message, SourceEvents
from node.links.interfaces import LinkContext
from node.links.rabbitmq.messages import stream_message
from node.links.rabbitmq.options import SKIP_GAPS_OPTION
from node.links.rabbitmq.stream_port import STREAM_PORT_OPTION, StreamPortClient, stream_port_of
from node.message.field_types import Table
from node.protocols.amqp091.wire import methods
from node.protocols.stream.wire.entries import check_entry_header, decompress_batch, read_entries
from node.sizes import STRING_OVERHEAD_BYTES

STEP_MESSAGES: Final = 100
STEP_BYTES: Final = 256 << 10
"""So much is converted in one turn."""
STREAM_PORT_ADVICE: Final = (
    "only the stream protocol reads compressed batches, so open its port and name it "
    f"by {STREAM_PORT_OPTION}=PORT in the "
    f"URI; if no publisher compresses, {SKIP_GAPS_OPTION}=true will do"
)


class Feed(Protocol):
    """A second connection, which reads a stream's messages in the format of AMQP 1.0. See `StreamPortClient`."""

    @property
    def is_subscribed(self) -> bool: ...

    def subscribe(self, stream: str, arguments: Table) -> None: ...

    def unsubscribe(self) -> None: ...

    def take(self) -> tuple[int, bytes] | None: ...


class StreamSource(AmqpSource):
    """For anything but a stream of RabbitMQ, it is an `AmqpSource`."""

    def __init__(
        self, context: LinkContext, options: SourceOptions, link: SourceEvents, attempt: int
    ) -> None:
        self._port: StreamPortClient | None = None
        self._port_failure = ""
        self._port_tail: Tail | None = None
        self._port_needed_reason = ""  # why it cannot go on without the port
        self._feed: Feed | None = None  # of the last consumer. None: AMQP 0-9-1
        self._deferred_consumer: tuple[int, Table] | None = None  # a consumer that waits for the port
        self._feed_credit = 0  # for messages of the feed
        self._is_reading = True
        self._is_wakeup_pending = self._is_leaving_amqp = False
        super().__init__(context, options, link, attempt)

    def tick(self) -> None:
        super().tick()
        if self._port is not None:
            self._port.tick()
        if self._feed is not None:
            self._on_feed()

    def close(self) -> None:
        super().close()
        if self._port is not None:
            self._port.close()

    # -- the choice of the protocol

    def _try_stream_port(self, doubt: str) -> bool:
        """False: it goes on over AMQP."""
        if not stream_port_of(self.uri):
            self._port_failure = "there is no stream port"
        self._port_needed_reason, checkpointer = doubt, self._options.checkpointer
        if self._port_failure and doubt:
            text = f"{doubt} ({self._port_failure}): {STREAM_PORT_ADVICE}"
            if checkpointer and checkpointer.place and not checkpointer.place.stops_at_gaps:
                checkpointer.note_loss(text, self.context.now_ms())
                return False
            self.fail(text)
        elif self._port is None and not self._port_failure:
            uri = replace(self.uri, port=stream_port_of(self.uri))
            reader = partial(read_chunk, self.context.message_bytes_max)
            self._port = StreamPortClient(self.context, uri, self.server, self._on_port_event, reader)
        return bool(doubt) or not self._port_failure

    @property
    def _checks_offset_gaps(self) -> bool:
        return self.is_rabbitmq and self.uri.options.get(SKIP_GAPS_OPTION) != "true"

    def _on_port_event(self) -> None:
        port = self._port
        assert port is not None
        if port.failure and port.is_open:
            self.fail(port.failure)
        elif port.failure:
            self._port, self._port_failure = None, port.failure
            self._try_stream_port(self._port_needed_reason)
        if self.is_closed or not (port.is_open or port.failure):
            return
        if (tail := self._port_tail) is not None and tail.is_done:
            self._port_tail = None
            super()._use_tail(tail)
        elif tail is None and self._cursor is not None and not self._cursor.has_tail:
            self.run(self._search_tail())
        if (deferred := self._deferred_consumer) is not None:
            self._deferred_consumer = None
            self._start_consumer(*deferred)
        self._on_feed()

    # -- the tail

    def _search_tail(self) -> Script:
        if self.is_rabbitmq and STREAM_PORT_OPTION in self.uri.options and self._port is None:
            self._try_stream_port("")
        if self._port is None:
            yield from self._search_without_port()
        elif self._port.is_open and self._port_tail is None:
            self._port_tail = self._port.search_tail(self._options.queue, self._count)

    def _search_without_port(self) -> Script:
        return super()._search_tail()

    def _use_tail(self, tail: Tail) -> None:
        assert self._cursor is not None
        doubt = ""
        if tail.end is None and tail.count:
            doubt = "AMQP gets no message from the end of the stream"
        elif self._cursor.is_beyond_tail(tail):
            doubt = f"{STREAM_REPLACED_TEXT}; unless it ends with a compressed batch"
        if doubt and self._checks_offset_gaps and self._try_stream_port(doubt):
            self._leave_amqp()
        else:
            super()._use_tail(tail)

    # -- the messages

    def _start_consumer(self, prefetch: int, arguments: Table) -> None:
        self._is_leaving_amqp = False
        if self._port is not None and not self._port.is_open:
            self._deferred_consumer, self._feed = (prefetch, arguments), None
            return
        self._feed, self._feed_credit = self._choose_feed(), prefetch
        if self._feed is None:
            super()._start_consumer(prefetch, arguments)
        else:
            self._feed.subscribe(self._options.queue, arguments)

    def _choose_feed(self) -> Feed | None:
        return self._port

    def cancel(self) -> None:
        if self._deferred_consumer is not None:
            self._deferred_consumer, self.is_consuming = None, False
        elif self._feed is None:
            super().cancel()
        elif not self._is_cancelled:
            self._is_cancelled = True
            self._feed.unsubscribe()

    def _leave_amqp(self) -> None:
        """The link consumes again when all that it holds has arrived."""
        if self.is_consuming:
            self._is_leaving_amqp = True
            self.cancel()

    def set_reading(self, *, is_reading: bool) -> None:
        self._is_reading = is_reading
        super().set_reading(is_reading=is_reading)

    def _send_acks(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        if self._feed is None:
            super()._send_acks(messages, is_oldest=is_oldest)
        else:
            self._feed_credit += len(messages)
            self._wake()

    def _wake(self) -> None:
        """An end reports only from its events. The answer to this request is one, and comes long before a tick."""
        if not self._is_wakeup_pending:
            self._is_wakeup_pending = True
            self.send_method(methods.BasicQos(prefetch_count=1))

    def on_method(self, method: methods.Method) -> None:
        if isinstance(method, methods.BasicQosOk):
            self._is_wakeup_pending = False
            self._on_feed()
        super().on_method(method)

    def _on_feed(self) -> None:
        feed = self._feed
        if feed is None or self.is_closed or not self.is_consuming:
            return
        if not feed.is_subscribed:
            self.is_consuming = False
            self._link.changed()
        elif self._is_reading and self._has_room:
            try:
                self._take_from(feed)
            except StreamError as error:
                self.fail(str(error))
            self.on_read()

    @property
    def _has_room(self) -> bool:
        """A chunk that has its room is read to its end: it may be what fills the budget."""
        return not self.context.budget.is_full or (
            self._port is not None and self._port.chunk_intake.has_room
        )

    def _take_from(self, feed: Feed) -> None:
        size_bytes, stream = 0, self._options.queue.encode()
        for _ in range(STEP_MESSAGES):
            if self._feed_credit <= 0 or self.is_closed or (taken := feed.take()) is None:
                return
            self._feed_credit -= 1
            message = stream_message(taken[1], stream, taken[0])
            if len(message.body) > self.context.message_bytes_max:
                message.fault = (
                    f"the next message has {len(message.body)} bytes: raise message_size_bytes_max"
                )
            self._take_in([message])
            if (size_bytes := size_bytes + len(taken[1])) >= STEP_BYTES:
                break
        self._wake()

    def _on_stream_messages(self, cursor: StreamCursor, messages: list[Message]) -> None:
        if not self._checks_offset_gaps or isinstance(self._feed, StreamPortClient):
            super()._on_stream_messages(cursor, messages)
            return
        for message in messages:
            if not self._is_leaving_amqp and (gap := cursor.gap_before(offset_of(message) or 0)):
                doubt = f"AMQP gets no message for the offsets {gap[0]} to {gap[-1]}"
                if self._try_stream_port("" if cursor.is_gap_expected(gap) else doubt):
                    self._leave_amqp()
            if self._is_leaving_amqp:
                self.ack([message], is_oldest=False)
            else:
                super()._on_stream_messages(cursor, [message])


def read_chunk(
    message_bytes_max: int, entries: bytes, offset: int, wanted: int
) -> Iterator[tuple[int, bytes] | int]:
    """The messages in a chunk of the stream protocol. Only a node has the libraries that decompress them.

    With its first argument bound, it is a `ChunkReader`. Raises StreamError.
    """
    bytes_max = max(message_bytes_max, STREAM_SUB_ENTRY_BYTES_MAX)
    room_bytes = 0
    try:
        for entry in read_entries(entries, 1, pos=0, id_bytes=0):
            if offset + entry.messages > wanted and entry.messages:
                check_entry_header(entry, bytes_max)
                batch_bytes = (
                    0 if entry.is_plain else entry.batch_bytes + STRING_OVERHEAD_BYTES * entry.messages
                )
                if len(entries) + batch_bytes > room_bytes:
                    room_bytes = len(entries) + batch_bytes
                    yield room_bytes
                numbered = enumerate(_split(decompress_batch(entry), entry.messages), offset)
                yield from (each for each in numbered if each[0] >= wanted)
            offset += entry.messages
    except AmqpError as error:
        raise StreamError(f"the batch at offset {offset} cannot be read: {error.text}") from None


def _split(batch: bytes, count: int) -> list[bytes]:
    messages, pos = [], 0
    for _ in range(count):
        start, pos = pos + 4, pos + 4 + int.from_bytes(batch[pos : pos + 4])
        messages.append(batch[start:pos])
    if pos != len(batch):
        raise FrameError(f"it does not have the {count} messages that it claims")
    return messages
