"""A source that keeps the messages of both versions of AMQP whole, if its URI asks for that. It needs RabbitMQ 4.

A stream stores all messages in the format of AMQP 1.0, so it is read over that protocol, unless it has the stream port.

A queue stores each as it was published. Over AMQP 0-9-1 some lose their subject, footer and types; over AMQP 1.0 the
others lose their nested headers; and neither shows which is which. So a queue is read in **windows**, each twice:

1. A receiver of AMQP 1.0 takes the window, notes a preview of each message, releases them, and detaches.
2. A consumer of AMQP 0-9-1 takes as many and cancels. The previews complete its messages, which then go to the link.

There is one consumer at a time, as a queue with a single active consumer needs. A quorum queue puts a released message
behind all that have come back earlier, so a window grows until it has those too. A release counts towards a delivery
limit, so a message that is near the limit is not released, and goes to the link as AMQP 1.0 shows it. So does
one that RabbitMQ cannot convert. Both overtake the rest of their window.

A window costs much processor time, and hundreds at once would starve the node. So its links take turns.
"""

from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import partial
from hashlib import blake2b
from typing import Final, NamedTuple

from node.errors import SoftError
from node.links.amqp.client import PREFETCH_MAX, Script
from node.links.amqp.source import SourceOptions
from node.links.amqp.stream_tail import OFFSET_KEY, StreamError, Tail
from node.links.ends import Message, SourceEvents
from node.links.interfaces import LinkContext
from node.links.rabbitmq.messages import EncodedMessage, keep_original, stream_message
from node.links.rabbitmq.options import (
    DELIVERY_LIMIT_OPTION,
    KEEP_AMQP10_OPTION,
    NEAR_LIMIT_WARNING,
    NO_PREVIEW_WARNING,
    REORDERED_WARNING,
)
from node.links.rabbitmq.receiver import Receiver, offset_in
from node.links.rabbitmq.stream_source import Feed, StreamSource
from node.links.uri import Uri
from node.message.content_header import (
    header_fields,
    is_valid_header,
    with_header_fields,
    without_amqp10_original,
)
from node.message.field_types import Table
from node.message.properties import decode_header, encode_header
from node.protocols.amqp091.wire import methods
from node.protocols.amqp10.wire import encoded
from node.protocols.amqp10.wire.field_values import to_field
from node.protocols.amqp10.wire.performatives import ACCEPTED, RELEASED

SPARE_REDELIVERIES_MIN: Final = 3
"""A message is released only if it may come back so often: after its preview, as an unsure twin, and in a failure."""
PREVIEWS_BYTES_MAX: Final = 16 << 20
WAITING_BYTES_MAX: Final = 1 << 20
"""So much of a window waits for the rest, which shows whether a twin is missing."""
SMALL_QUEUE_MESSAGES: Final = 10
"""A queue with fewer messages needs no slot."""
MISSING_MESSAGE_TIMEOUT_MS: Final = 3_000
"""Messages of a window that do not come for so long have expired, or have gone to another consumer."""

DELIVERY_COUNT_HEADERS: Final = (b"x-delivery-count", b"x-acquired-count")
"""A quorum queue adds one of these to a message that has come back."""
_PREVIEW_OVERHEAD_BYTES: Final = 1_000
"""The memory of a preview beside its original."""

_Key = tuple[bytes, bytes, bytes]


class _Preview(NamedTuple):
    original: bytes
    is_redelivered: bool
    counts: list[tuple[bytes, bytes]]


class Previews:
    """What AMQP 1.0 has shown of some messages of a queue, until AMQP 0-9-1 delivers them. It keeps no bodies.

    Messages have no identity, so they are matched by route and body, and **twins**, which share these, by their order.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self._previews_by_key: defaultdict[_Key, deque[_Preview]] = defaultdict(deque)

    def add(self, seen: EncodedMessage) -> None:
        counts: list[tuple[bytes, bytes]] = [
            (name, tagged)
            for name in DELIVERY_COUNT_HEADERS
            if name in seen.annotations and (tagged := to_field(seen.annotations[name]))
        ]
        preview = _Preview(seen.original, not encoded.NULLABLE_BOOLEANS.get(seen.header[3]), counts)
        self._previews_by_key[_key(*seen.route(b""), seen.body)].append(preview)
        self.size_bytes += _PREVIEW_OVERHEAD_BYTES + len(seen.original)

    def forget_ambiguous(self, messages: Sequence[Message]) -> bool:
        """These are all that will come. If one of several twins is missing, nothing tells which: returns True."""
        arrived = Counter([_key(each.exchange, each.routing_key, each.body) for each in messages])
        unsure = [
            key
            for key, twins in self._previews_by_key.items()
            if 0 < arrived[key] < len(twins) and len({each.original for each in twins}) > 1
        ]
        for key in unsure:
            del self._previews_by_key[key]
        return bool(unsure)

    def complete(self, message: Message) -> bool:
        """Give a message its original, and undo the traces of its preview. False: there was none."""
        twins = self._previews_by_key.get(_key(message.exchange, message.routing_key, message.body))
        if not twins or not is_valid_header(message.header):
            return False
        preview = twins.popleft()
        fields = header_fields(message.header)
        # AMQP 1.0 shows each dead letter as redelivered. Only a quorum queue tells that its preview was the first.
        is_first_count = not preview.counts and any(name in DELIVERY_COUNT_HEADERS for name, _ in fields)
        message.is_redelivered = preview.is_redelivered and not is_first_count
        if restored := [each for each in fields if each[0] not in DELIVERY_COUNT_HEADERS] + preview.counts:
            message.header = with_header_fields(message.header, restored)
        elif fields:
            size_bytes, properties = decode_header(message.header)
            properties.headers = None
            message.header = encode_header(size_bytes, properties)
        keep_original(message, preview.original)
        return True


class _Phase(Enum):
    STARTING = auto()
    QUEUED = auto()
    PREVIEWING = auto()
    RELEASING = auto()
    MOVING = auto()


@dataclass(slots=True)
class _PreviewWindow:
    """The messages of one `consume`.

    Attributes:
        due: messages that the consumer of AMQP 0-9-1 is still to get.
        ids: of the deliveries to release.
        kept: deliveries of AMQP 1.0 that the link holds.
        fresh: the tags of first deliveries over AMQP 0-9-1, which go back for a preview.
        acks: they wait for the cancel, because each would bring a message without a preview.
        has_preview_failed: the preview has failed.
    """

    prefetch: int
    arguments: Table
    phase: _Phase = _Phase.STARTING
    previews: Previews = field(default_factory=Previews)
    due: int = 0
    ids: list[int] = field(default_factory=list)
    kept: int = 0
    waiting: list[Message] = field(default_factory=list)
    fresh: list[int] = field(default_factory=list)
    acks: list[Message] = field(default_factory=list)
    heard_ms: int = 0
    ends_with_redelivery: bool = False
    has_preview_failed: bool = False


class LosslessSource(StreamSource):
    """`is_amqp10_stream`: it takes over from an `Amqp10Source`, so its URI need not ask."""

    def __init__(
        self,
        context: LinkContext,
        options: SourceOptions,
        link: SourceEvents,
        attempt: int,
        *,
        is_amqp10_stream: bool = False,
    ) -> None:
        self._receiver: Receiver | None = None
        self._tail_receiver: TailReceiver | None = None
        self._is_amqp10_stream = is_amqp10_stream
        self._window: _PreviewWindow | None = None
        self._was_window_ambiguous = self._is_ending = False
        super().__init__(context, options, link, attempt)
        self._keeps_amqp10 = is_amqp10_stream or self.uri.options.get(KEEP_AMQP10_OPTION) == "true"
        self._is_stream = is_amqp10_stream or OFFSET_KEY in options.arguments

    def tick(self) -> None:
        super().tick()
        for receiver in (self._receiver, self._tail_receiver):
            if receiver is not None and not self.is_closed:
                receiver.tick()
        if (window := self._window) is not None and window.phase is _Phase.QUEUED:
            self.context.budget.slots.serve(self.context.now_ms())
        elif window is not None and window.phase is _Phase.MOVING:
            if not self.intake.is_reading or self.intake.expected_bytes:
                window.heard_ms = self.context.now_ms()
            elif self.context.now_ms() >= window.heard_ms + MISSING_MESSAGE_TIMEOUT_MS:
                self._send_cancel()

    def close(self) -> None:
        super().close()
        self.context.budget.slots.release(self)
        for receiver in (self._receiver, self._tail_receiver):
            if receiver is not None:
                receiver.close()

    def _search_without_port(self) -> Script:
        if self._is_amqp10_stream and self.is_rabbitmq:
            if self._tail_receiver is None:
                self._tail_receiver = TailReceiver(self.context, self.uri, self._use_tail, self.fail)
            self._tail_receiver.search(self._options.queue, self._count)
        else:
            yield from super()._search_without_port()

    def _open_receiver(self) -> Receiver:
        if self._receiver is None:
            self._receiver = Receiver(self.context, self.uri, self._on_receiver)
        return self._receiver

    def _choose_feed(self) -> Feed | None:
        if self._port is None and self._cursor is not None and self._keeps_amqp10 and self.is_rabbitmq:
            return self._open_receiver()
        return super()._choose_feed()

    def _awaits_consumers(self) -> bool:
        """A silent owner's receiver outlasts its lock. A migration, which yields to consumers, can always wait."""
        priority = self._options.arguments.get("x-priority")
        is_yielding = isinstance(priority, int) and priority < 0
        is_successor = self._lock is not None and self._lock.was_contended
        return self._keeps_amqp10 and not self._is_stream and (is_yielding or is_successor)

    def _start_consumer(self, prefetch: int, arguments: Table) -> None:
        slots = self.context.budget.slots  # the last window has arrived
        slots.release(self)
        slots.serve(self.context.now_ms())
        if self._keeps_amqp10 and self.is_rabbitmq and not self._is_stream:
            self._window, self._is_ending = _PreviewWindow(prefetch, arguments), False
            self.run(self._begin_preview(self._window))
        else:
            super()._start_consumer(prefetch, arguments)

    def survives(self, close: methods.ChannelClose) -> bool:
        """Only the refusal of a stream does."""
        self._window, self._is_stream = None, True
        return super().survives(close)

    def cancel(self) -> None:
        """A window that has begun is completed."""
        if self._window is None:
            super().cancel()
        elif self._window.phase is _Phase.QUEUED:
            self._window, self.is_consuming = None, False
            self.context.budget.slots.release(self)
        else:
            self._is_ending = True
            if self._window.phase is _Phase.PREVIEWING:
                self._open_receiver().drain()

    # -- the preview

    def _begin_preview(self, window: _PreviewWindow) -> Script:
        yield from self._poll()  # the acks of the last window go first
        if self._is_ending:
            self._consume_window(window, 0)
        elif (self._count or 0) < SMALL_QUEUE_MESSAGES:
            self._subscribe(window)
        else:
            window.phase = _Phase.QUEUED
            self.context.budget.slots.request(self, partial(self._subscribe, window), self.context.now_ms())

    def _subscribe(self, window: _PreviewWindow) -> None:
        window.phase = _Phase.PREVIEWING
        self._open_receiver().subscribe(self._options.queue, window.arguments, window.prefetch)

    def _on_receiver(self) -> None:
        receiver, window = self._open_receiver(), self._window
        if window is not None and window.phase is _Phase.PREVIEWING:
            while receiver.deliveries:
                self._preview(window, receiver.deliveries.popleft())
            if receiver.has_crashed and not window.kept:  # as it does for a header with a decimal
                self._receiver, window.has_preview_failed = None, True
                self._note_loss(
                    NO_PREVIEW_WARNING
                )  # now, because the link may be stopping when the window ends
                self._consume_window(window, len(window.ids) + receiver.credit)
                return
        if receiver.failure:
            self.fail(receiver.failure)
        elif window is None:
            self._on_feed()
        elif window.phase is _Phase.PREVIEWING:
            self._continue_preview(window, receiver)
            self.on_read()
        elif window.phase is _Phase.RELEASING and not receiver.is_subscribed:
            self._consume_window(window, len(window.ids))

    def _preview(self, window: _PreviewWindow, delivery: Message) -> None:
        with suppress(SoftError, ValueError):  # `_forward` reports it
            seen = EncodedMessage(delivery.body)
            window.ends_with_redelivery = not seen.annotations.keys().isdisjoint(DELIVERY_COUNT_HEADERS)
            if (is_native := seen.crashes_amqp091) or self._is_near_delivery_limit(seen):
                message = seen.to_message(self._options.queue.encode())
                message.tag, message.is_redelivered = (
                    delivery.tag,
                    not encoded.NULLABLE_BOOLEANS.get(seen.header[3]),
                )
                window.kept += 1
                if window.ids or not is_native:
                    self._note_loss(REORDERED_WARNING if is_native else NEAR_LIMIT_WARNING)
                self._take_in([message])
                return
            window.previews.add(seen)
        window.ids.append(delivery.tag)

    def _is_near_delivery_limit(self, seen: EncodedMessage) -> bool:
        """A count on a first delivery is the publisher's. That in the header section may be of an earlier queue."""
        limit, count = (
            self.uri.options.get(DELIVERY_LIMIT_OPTION),
            seen.annotations.get(DELIVERY_COUNT_HEADERS[0], encoded.NULL),
        )
        returns = 0 if encoded.NULLABLE_BOOLEANS.get(seen.header[3]) else encoded.unsigned(count)
        return limit is not None and returns + SPARE_REDELIVERIES_MIN > int(limit)

    def _continue_preview(self, window: _PreviewWindow, receiver: Receiver) -> None:
        if receiver.credit:
            if window.ids or window.kept or window.ends_with_redelivery or self._is_ending:
                receiver.drain()
            return
        if window.kept:
            return
        room = PREFETCH_MAX - len(window.ids) if window.previews.size_bytes < PREVIEWS_BYTES_MAX else 0
        if window.ids and window.ends_with_redelivery and room:
            window.ends_with_redelivery = False
            receiver.grant(min(window.prefetch, room))
            receiver.drain()
        else:
            window.phase = _Phase.RELEASING
            receiver.settle(window.ids, RELEASED)
            receiver.unsubscribe()

    # -- the move

    def _consume_window(self, window: _PreviewWindow, count: int) -> None:
        window.phase, window.due, window.heard_ms = _Phase.MOVING, count, self.context.now_ms()
        if count:
            super()._start_consumer(count, window.arguments)
        else:
            self._window, self.is_consuming = None, False
            self._link.changed()

    def on_messages(self, messages: list[Message]) -> None:
        if (window := self._window) is None:
            super().on_messages(messages)
            return
        for message in messages:
            message.header = without_amqp10_original(message.header)
            if message.is_redelivered or window.has_preview_failed:
                window.waiting.append(message)
            else:  # it has overtaken the window, or has taken the place of a missing one
                window.fresh.append(message.tag)
        window.due -= len(messages)
        window.heard_ms = self.context.now_ms()
        if window.due <= 0:
            self._send_cancel()
        elif sum([len(each.header) + len(each.body) for each in window.waiting]) > WAITING_BYTES_MAX:
            self._forward(window)

    def on_method(self, method: methods.Method) -> None:
        if isinstance(method, methods.BasicCancelOk) and (window := self._window) is not None:
            self._end_window(window)
        super().on_method(method)

    def _end_window(self, window: _PreviewWindow) -> None:
        """Unsure twins get a second preview, but no third, so that the link advances."""
        self._window, returned = None, window.fresh
        self._was_window_ambiguous = (
            window.previews.forget_ambiguous(window.waiting) and not self._was_window_ambiguous
        )
        if self._was_window_ambiguous:
            returned += [each.tag for each in window.waiting]
        else:
            self._forward(window)
        for tag in sorted(returned):
            self.send_method(methods.BasicNack(tag))
        if window.acks:
            self._send_acks(window.acks, is_oldest=False)

    def _forward(self, window: _PreviewWindow) -> None:
        messages, window.waiting = window.waiting, []
        for message in messages:
            if not (message.fault or window.previews.complete(message)):
                self._note_loss(NO_PREVIEW_WARNING)
        self._take_in(messages)

    def _send_acks(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        if (window := self._window) is None:
            super()._send_acks(messages, is_oldest=is_oldest)
        elif window.phase is _Phase.MOVING:
            window.acks += messages
        else:
            window.kept -= len(messages)
            self._open_receiver().settle([each.tag for each in messages], ACCEPTED)
            self._continue_preview(window, self._open_receiver())

    def _note_loss(self, text: str) -> None:
        if self._options.checkpointer is not None:
            self._options.checkpointer.note_loss(text, self.context.now_ms())


class TailReceiver(Receiver):
    """Finds the newest message of a stream over AMQP 1.0. Over AMQP 0-9-1, RabbitMQ fails on values such as a UUID.

    It has a connection of its own, because that of the messages is not read while they wait.
    """

    role = "tail"

    def __init__(
        self,
        context: LinkContext,
        uri: Uri,
        on_found: Callable[[Tail], None],
        on_failed: Callable[[str], None],
    ) -> None:
        super().__init__(context, uri, self._advance_search)
        self._on_found, self._on_failed = on_found, on_failed
        self._tail: Tail | None = None

    def search(self, stream: str, count: int | None) -> None:
        """Unless a search is under way."""
        if self._tail is None:
            self._tail = Tail(count, self.context.now_ms())
            self.subscribe(stream, {OFFSET_KEY: "last"}, PREFETCH_MAX)
            self.drain()

    @property
    def _awaits_answer(self) -> bool:
        return self._tail is not None

    def _advance_search(self) -> None:
        if self.failure:
            self._on_failed(self.failure)
        elif (tail := self._tail) is not None:
            try:
                self._note_newest(tail)
            except StreamError as error:
                self.fail(str(error))
            if not (self.is_subscribed or self.is_closed):
                self._tail = None
                self._on_found(tail)
            elif not (self.credit or self._is_detaching):
                self.unsubscribe()

    def _note_newest(self, tail: Tail) -> None:
        if self.deliveries:
            newest = self.deliveries.pop()
            self.deliveries.clear()
            offset = offset_in(newest)
            tail.end, tail.newest = offset + 1, stream_message(newest.body, b"", offset)


def _key(exchange: bytes, routing_key: bytes, body: bytes) -> _Key:
    return exchange, routing_key, blake2b(body, digest_size=16).digest()
