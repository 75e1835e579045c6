"""A queue of any AMQP 0-9-1 broker as the source of a link.

Warren numbers its deliveries, and keeps the numbers when the link fails. For other brokers this end numbers them, which
lasts as long as its connection. At RabbitMQ, source_lock.py keeps the order from one connection to the next.

The queue may be a stream, which stream_cursor.py reads. AMQP cannot ask for that, and any message may have the header
x-stream-offset. So each connection first consumes with an argument that only streams refuse.

A quorum queue of RabbitMQ takes back the deliveries that are on their way to a cancelled consumer, and may put them
behind later messages. So at RabbitMQ a cancel waits until none can be on its way: the acks are withheld until the
prefetch is used up or the queue is empty.

Warren must keep the text of that refusal (`STREAM_REFUSALS`), because the links of other releases compare it.
"""

import struct
from collections.abc import Callable, Generator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from cluster.replication import incarnations
from node.errors import AmqpError
from node.links.amqp.client import DATA_CHANNEL, PREFETCH_MAX, REPLY_SUCCESS, AmqpClient, ChannelError, Script
from node.links.amqp.declarations import ACCESS_REFUSED, NOT_FOUND, Setup, declare_nothing
from node.links.amqp.source_lock import SourceLock
from node.links.amqp.stream_cursor import StreamCursor, rename_offset_header
from node.links.amqp.stream_tail import StreamError, Tail, TailSearch
from node.links.checkpointer import Checkpointer
from node.links.ends import DueTimes, Message, SourceEvents
from node.links.interfaces import LinkContext
from node.links.rabbitmq.options import KEEP_AMQP10_OPTION, SOURCE_LOCK_OPTION
from node.links.uri import Uri
from node.message.content_header import ORIGINAL, without_amqp10_original
from node.message.field_types import Long, Table
from node.message.properties import decode_header
from node.message.republish import PER_DELIVERY_HEADERS
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.link_methods import (
    DELAYED_ARGUMENT,
    DUE_TIMES_QUEUE,
    LINK_ARGUMENT,
    LinkDeadLetters,
    LinkDeliveries,
    LinkIncarnations,
    LinkRelease,
)
from node.protocols.amqp091.wire.methods import BasicGet, Method, QueueDeclare

STREAM_REFUSALS: Final = tuple(
    f"PRECONDITION_FAILED - invalid arg '{name}' for queue " for name in ("x-priority", LINK_ARGUMENT)
)
"""Both values are valid, so only a stream refuses them. A long name cuts off the end of the text, which says that."""
BUSY_POLL_MS: Final = 2_000
IDLE_POLL_MS: Final = 30_000
"""How often the backlog is asked for: while there are messages, and while there are none."""
GETS_MAX: Final = 100
"""That await their answers."""
CANCEL_WAIT_MS_MAX: Final = 1_000
"""A consumer may never use up its prefetch, for example while another is the single active one."""


@dataclass(slots=True, frozen=True)
class SourceOptions:
    """`arguments` are the consumer's. `cleanup` runs when the link is deleted. A `prefetch` of 0 is the highest.

    With `may_poll`, a `Poller` reads an auto-delete queue of RabbitMQ. A link that ends by the length of its source
    needs `counts_delayed`.

    A stream needs a `checkpointer`. With `keeps_offsets` its messages pass `rename_offset_header`.
    """

    uris: Sequence[Uri]
    queue: str
    setup: Setup = declare_nothing
    cleanup: Setup = declare_nothing
    prefetch: int = 1_000
    consumer_tag: str = "link"
    arguments: Table = field(default_factory=dict)
    checkpointer: Checkpointer | None = None
    may_poll: bool = False
    keeps_offsets: bool = False
    counts_delayed: bool = False


class AmqpSource(AmqpClient):
    """A `Source`. With its first two arguments bound, the class is an `OpenSource`."""

    is_source = True

    def __init__(
        self, context: LinkContext, options: SourceOptions, link: SourceEvents, attempt: int
    ) -> None:
        super().__init__(context, options.uris[attempt % len(options.uris)])
        self._options = options
        self._link = link
        self.is_open = self.is_consuming = self._is_cancelled = False
        self._count: int | None = None  # of the queue's messages
        self.due_times: DueTimes | None = None
        self._cursor: StreamCursor | None = None  # None: it is no stream, as far as is known
        self._tail_search: TailSearch | None = None
        self._lock: SourceLock | None = None  # from the first `consume` on
        self._poller: Poller | None = None  # None: it consumes
        self._is_finishing = self._is_suspended = False
        self._polled_ms = self._delivered_ms = 0
        self._credit = 0  # how many more messages the broker may deliver without a further ack
        self._cancel_due_ms: int | None = None  # None: no cancel waits
        self._withheld_acks: list[methods.BasicAck] = []  # while a cancel waits; at most the prefetch
        self._next_numbering = LinkDeliveries(int.from_bytes(context.random_bytes(8), "big"), 1)
        self._dead_letter_vhost = ""  # of the messages that `_next_numbering` is for
        self._delivered: list[Message] = []  # in this read
        self.run(self._open())

    @property
    def backlog(self) -> int | None:
        """A message that is still arriving counts too: a large one may take long."""
        if self._cursor is not None:
            return self._cursor.backlog
        return 1 if self._count == 0 and self.intake.expected_bytes else self._count

    @property
    def is_limited(self) -> bool:
        return self.uri.is_local and self.context.is_limited(self.uri.vhost or "/", self._options.queue)

    @property
    def is_rabbitmq(self) -> bool:
        return not self.is_numbered and self.server.get("product") == "RabbitMQ"

    @property
    def wait_reason(self) -> str:
        return "" if self._lock is None else self._lock.wait_reason

    def _open(self) -> Script:
        options = self._options
        yield from options.setup(self)
        may_poll = (
            options.may_poll and self.is_rabbitmq and self.uri.options.get(KEEP_AMQP10_OPTION) != "true"
        )
        if may_poll and (yield from needs_polling(options.queue)):
            self._poller = Poller(options.queue, self.send_method)
        yield from self._poll()
        self.is_open = True
        self._link.changed()

    def _poll(self) -> Script:
        """A message that falls due between the two requests is in both answers, and never in neither."""
        self._polled_ms, due_times = self.context.now_ms(), None
        try:
            if self._options.counts_delayed and self.is_numbered and self._cursor is None:
                reply = yield QueueDeclare(
                    queue=self._options.queue, passive=True, arguments={DELAYED_ARGUMENT: True}
                )
                match reply:
                    case methods.QueueDeclareOk(name, first_s, last_s) if name == DUE_TIMES_QUEUE and last_s:
                        due_times = DueTimes(first_s, last_s)
            reply = yield methods.QueueDeclare(queue=self._options.queue, passive=True)
        except ChannelError as error:
            if error.code != ACCESS_REFUSED:
                raise
            self._count = None
        else:
            self._count = getattr(reply, "message_count", None)
            self.due_times = due_times
        if self._cursor is not None and self._tail_search is None:
            yield from self._search_tail()

    def _search_tail(self) -> Script:
        self._tail_search = TailSearch(self, self._options.queue, self._count, self._on_tail_found)
        yield from self._tail_search.start()

    def _on_tail_found(self) -> None:
        assert self._tail_search is not None
        search, self._tail_search = self._tail_search, None
        self._use_tail(search)

    def _use_tail(self, tail: Tail) -> None:
        assert self._cursor is not None
        try:
            self._cursor.on_tail(tail)
        except StreamError as error:
            self.fail(str(error))
        if self._cursor.awaits_upgrade and self.is_consuming:
            self.cancel()  # the next consumer asks again

    def tick(self) -> None:
        super().tick()
        if self.is_closed or self._is_finishing or self._is_suspended:
            return
        if self._cancel_due_ms is not None and self.context.now_ms() >= self._cancel_due_ms:
            self._send_cancel()
        if self._tail_search is not None:
            self._tail_search.tick()
        elif not self.is_open:
            self.is_open = self._cursor is not None and self._cursor.is_ready()
        elif (self._count is not None or self._cursor is not None) and not self.is_busy:
            is_idle = not (self.backlog or self.due_times) and self._delivered_ms < self._polled_ms
            if self.context.now_ms() >= self._polled_ms + (IDLE_POLL_MS if is_idle else BUSY_POLL_MS):
                self.run(self._poll())
        if self._lock is not None:
            self._lock.tick()
        if self._poller is not None:
            self._poller.tick()

    def consume(self, count_max: int | None) -> None:
        if not self._try_lock():
            return
        options = self._options
        self.is_consuming, self._is_cancelled = True, False
        arguments = dict(options.arguments)
        if self._cursor is not None:
            arguments = self._cursor.resume()
        elif self.is_numbered:
            arguments[LINK_ARGUMENT] = Long(self.context.key)
        elif self.is_rabbitmq:
            arguments.setdefault("x-priority", Long(0))
        prefetch = min(options.prefetch or PREFETCH_MAX, count_max or PREFETCH_MAX, PREFETCH_MAX)
        self._start_consumer(prefetch, arguments)

    def _try_lock(self) -> bool:
        """Returns whether it may consume."""
        if self._lock is None and self.is_rabbitmq and self.uri.options.get(SOURCE_LOCK_OPTION) != "false":
            self._lock = SourceLock(
                self,
                self._options.queue,
                awaits_consumers=self._awaits_consumers,
                on_change=self._link.changed,
            )
            self.run(self._lock.acquire())
        return self._lock is None or self._lock.may_consume

    def _awaits_consumers(self) -> bool:
        return False

    def _start_consumer(self, prefetch: int, arguments: Table) -> None:
        if self._poller is not None:
            self._poller.set_prefetch(prefetch)
            return
        options, self._credit = self._options, prefetch
        self.send_method(methods.BasicQos(prefetch_count=prefetch))
        self.send_method(methods.BasicConsume(0, options.queue, options.consumer_tag, arguments=arguments))

    def cancel(self) -> None:
        if self._poller is not None:
            self._poller.set_prefetch(0)
            self.is_consuming = self._poller.is_active
        elif not self.is_rabbitmq or self._cursor is not None or self._credit <= 0:
            self._send_cancel()
        elif not self._is_cancelled and self._cancel_due_ms is None:
            self._cancel_due_ms = self.context.now_ms() + CANCEL_WAIT_MS_MAX
            self.run(self._cancel_if_empty())

    def _cancel_if_empty(self) -> Script:
        yield from self._poll()
        if self._count == 0 and self._cancel_due_ms is not None:
            self._send_cancel()

    def _send_cancel(self) -> None:
        if not self._is_cancelled:
            self._is_cancelled = True
            self.send_method(methods.BasicCancel(self._options.consumer_tag))
        if self._cancel_due_ms is not None:
            acks, self._withheld_acks, self._cancel_due_ms = self._withheld_acks, [], None
            self._write_acks(acks)

    def set_reading(self, *, is_reading: bool) -> None:
        self.intake.request_reading(
            is_reading=is_reading, needs_answers=self._is_finishing or not self.is_consuming
        )

    def ack(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        if self._cursor is not None:
            self._cursor.acked(messages)
        self._send_acks(messages, is_oldest=is_oldest)
        if self._poller is not None:
            self._poller.on_acked(len(messages))

    def _send_acks(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        tags = [message.tag for message in messages]
        acks = [methods.BasicAck(max(tags), True)] if is_oldest else [methods.BasicAck(tag) for tag in tags]
        if self._cancel_due_ms is None:
            self._credit += len(messages)
            self._write_acks(acks)
        else:
            self._withheld_acks += acks

    def _write_acks(self, acks: Sequence[methods.BasicAck]) -> None:
        self.write(b"".join([methods.method_frame(DATA_CHANNEL, each) for each in acks]))

    def is_repeat(self, message: Message, earlier: Message) -> bool:
        return message.body == earlier.body and _stable_fields(message) == _stable_fields(earlier)

    def close(self) -> None:
        super().close()
        self._poller = None  # otherwise both would keep each other in memory

    def suspend(self) -> None:
        """The consumer of a queue stays until its successor ends it: at a Warren 1.0, an auto-delete queue would go."""
        self._is_suspended = True
        if self._cursor is not None:
            self.close()
        else:
            self.stop_reading()

    def finish(self, returned: Sequence[Message], *, is_deleted: bool) -> None:
        """Other brokers take back all messages when the channel closes.

        While the consumer is attached, a returned message would come again behind later ones. So none is returned.
        """
        self.is_open, self._is_finishing = False, True
        self.set_reading(is_reading=True)
        if self._cancel_due_ms is not None:
            self._send_cancel()
        if self.is_numbered and not self.is_consuming:
            self.write(
                b"".join(
                    [methods.method_frame(DATA_CHANNEL, methods.BasicNack(each.tag)) for each in returned]
                )
            )
        if self.is_numbered and is_deleted:
            self.send_method(LinkRelease(self._options.queue, self.context.key))
        self.run(self._leave(is_deleted=is_deleted))

    def _leave(self, *, is_deleted: bool) -> Script:
        if is_deleted:
            with suppress(ChannelError):
                yield from self._options.cleanup(self)
                if self._poller is not None:  # as it would go with a consumer
                    yield methods.QueueDelete(queue=self._options.queue, if_unused=True)
        yield from self.log_out()

    # -- events

    def survives(self, close: methods.ChannelClose) -> bool:
        options = self._options
        is_first_refusal = (
            self.is_open and self._cursor is None and close.reply_text.startswith(STREAM_REFUSALS)
        )
        if options.checkpointer is None or not is_first_refusal:
            return False
        self.is_open = self.is_consuming = False
        self._cancel_due_ms = None
        self._cursor = StreamCursor(self, options.checkpointer, options.queue, options.arguments)
        if self._lock is not None:  # a stream withholds nothing from the next owner
            self.run(self._lock.release())
        self.run(self._poll())
        return True

    def on_peeked(self, message: Message) -> None:
        if self._tail_search is not None:
            self._tail_search.peeked(message)

    def on_messages(self, messages: list[Message]) -> None:
        self._credit -= len(messages)
        if self._credit <= 0 and self._cancel_due_ms is not None:
            self._send_cancel()
        # Another broker keeps an original also when a client has changed the message.
        if not self.is_numbered:
            for message in messages:
                if ORIGINAL in message.header:
                    message.header = without_amqp10_original(message.header)
        self._take_in(messages)

    def _take_in(self, messages: list[Message]) -> None:
        if self._poller is not None:
            self._poller.on_messages(len(messages))
        if self._cursor is not None:
            self._on_stream_messages(self._cursor, messages)
            return
        sequence, first, is_inherited = (
            self._next_numbering.sequence,
            self._next_numbering.first,
            self._next_numbering.inherited,
        )
        for number, message in enumerate(messages, first):
            message.sequence, message.number, message.is_in_doubt = sequence, number, is_inherited
            message.dead_letter_vhost = self._dead_letter_vhost
        self._next_numbering = LinkDeliveries(sequence, first + len(messages), is_inherited)
        self._delivered += messages

    def _on_stream_messages(self, cursor: StreamCursor, messages: list[Message]) -> None:
        try:
            for message in messages:
                if not cursor.number(message):
                    self.ack([message], is_oldest=False)
                    continue
                if self._options.keeps_offsets and not message.fault:
                    rename_offset_header(message)
                self._delivered.append(message)
        except StreamError as error:
            self.fail(str(error))

    def on_read(self) -> None:
        delivered, self._delivered = self._delivered, []
        if delivered and self.is_open and not self.is_closed:
            self._delivered_ms = self.context.now_ms()
            self._link.delivered(delivered)
        if self._poller is not None and self.is_consuming and not (self._poller.is_active or self.is_closed):
            self.is_consuming = False
            self._link.changed()

    def on_method(self, method: methods.Method) -> None:
        if isinstance(method, LinkDeliveries):
            self._next_numbering, self._dead_letter_vhost = method, ""
        elif isinstance(method, LinkDeadLetters) and self.uri.is_local:
            self._dead_letter_vhost = self.uri.vhost or "/"
        elif isinstance(method, methods.BasicGetEmpty) and self._poller is not None:
            self._poller.on_empty()
        elif isinstance(method, methods.BasicCancelOk):
            self.on_read()
            self.is_consuming = False
            self._link.changed()
        elif isinstance(method, LinkIncarnations) and self._cursor is not None:
            try:
                self._cursor.on_incarnations(
                    incarnations.unpack(method.incarnations) if method.known else None
                )
            except (StreamError, struct.error) as error:
                self.fail(str(error))
        elif isinstance(method, methods.BasicCancel) and self._cursor is not None and self._cursor.is_pinned:
            self.cancel()  # after its answer the link consumes again, and so learns why
        elif isinstance(method, methods.BasicCancel) and self.is_open:
            self.fail(f"the broker has cancelled the consumer of queue '{self._options.queue}'")

    def on_failure(self, reason: str) -> None:
        if not self._is_suspended:
            self._link.source_failed(reason, is_clean=self.close_code in (REPLY_SUCCESS, NOT_FOUND))


def _stable_fields(message: Message) -> object:
    """What is the same in each delivery of a message, beside its body."""
    try:
        properties = decode_header(message.header)[1]
    except AmqpError:
        return message.exchange, message.routing_key, message.header
    headers = properties.headers or {}
    properties.headers = {name: value for name, value in headers.items() if name not in PER_DELIVERY_HEADERS}
    return message.exchange, message.routing_key, properties


def needs_polling(queue: str) -> Generator[Method, Any, bool]:
    """AMQP tells a queue's flags only by refusing a declaration, which needs the permission to configure it."""
    try:
        reply = yield QueueDeclare(queue=queue, passive=True)
    except ChannelError:
        return False
    for is_durable in () if reply.consumer_count else (True, False):
        try:
            yield QueueDeclare(queue=queue, durable=is_durable)
            break
        except ChannelError as error:
            if "inequivalent arg 'durable'" not in str(error):
                return "inequivalent arg 'auto_delete'" in str(error)
    return False


class Poller:
    """Reads an auto-delete queue of RabbitMQ with basic.get.

    RabbitMQ deletes such a queue, with its messages, when its last consumer goes. If that were a link, each pause,
    move or lost connection would do so. A queue that has other consumers is not polled: the link only lets it last
    longer. The poller asks an empty queue once a tick. Each message allows two more requests, within the prefetch.
    """

    def __init__(self, queue: str, send: Callable[[Method], None]) -> None:
        self._get, self._send = BasicGet(queue=queue), send
        self._prefetch = self._unacked_count = self._asked_count = 0
        self._burst = 1

    @property
    def is_active(self) -> bool:
        """Whether messages may still come."""
        return bool(self._prefetch or self._asked_count)

    def set_prefetch(self, prefetch: int) -> None:
        """0 stops it."""
        self._prefetch = prefetch
        self.tick()

    def tick(self) -> None:
        self._burst = max(self._burst, 1)
        self._ask()

    def on_messages(self, count: int) -> None:
        self._asked_count -= count
        self._unacked_count += count
        self._burst = min(self._burst + count, GETS_MAX)
        self._ask()

    def on_empty(self) -> None:
        self._asked_count -= 1
        self._burst = 0

    def on_acked(self, count: int) -> None:
        self._unacked_count -= count
        self._ask()

    def _ask(self) -> None:
        while self._asked_count < min(self._burst, self._prefetch - self._unacked_count):
            self._asked_count += 1
            self._send(self._get)
