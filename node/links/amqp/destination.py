"""Any AMQP 0-9-1 broker as the destination of a link: it publishes with confirms, and to Warren with numbers.

A returned message has no tag, and is confirmed all the same. So each confirmed message with its address and body counts
as refused. Should one of them have been routed, it arrives twice, and counts as a possible duplicate.
"""

import struct
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby, takewhile
from operator import attrgetter
from typing import Final

from node.links.amqp.client import DATA_CHANNEL, AmqpClient, Script
from node.links.amqp.declarations import Setup, declare_nothing
from node.links.ends import DestinationEvents, Message, Refusal
from node.links.interfaces import LinkContext
from node.links.uri import Uri
from node.message.content_header import ORIGINAL
from node.message.reference import RECORD_HEAD
from node.message.republish import without_routes
from node.protocols.amqp091.wire import methods
from node.protocols.amqp091.wire.codec import content_frames
from node.protocols.amqp091.wire.link_methods import LinkDeadLetters, LinkPublishes, LinkUnroutable

_PUBLISH: Final = struct.pack(">HHH", 60, 40, 0)
_FRAME_HEAD, _BODY_FRAME, _FRAME_END = struct.Struct(">BHI"), 3, b"\xce"
COPIED_BYTES_MAX: Final = 1 << 20
"""The socket gets views of the body of a larger message, so that it is in memory only once."""


@dataclass(slots=True, frozen=True)
class DestinationOptions:
    """Where messages are published.

    Args:
        exchange: None: each message keeps its own. The same goes for `routing_key`.
        is_mandatory: False: a message that no queue takes has arrived.
        is_verbatim: Warren stores messages in the queue `routing_key` with their own exchange, key and headers.
    """

    uris: Sequence[Uri]
    exchange: str | None = None
    routing_key: str | None = None
    setup: Setup = declare_nothing
    is_mandatory: bool = True
    is_verbatim: bool = False


class AmqpDestination(AmqpClient):
    """A `Destination`. With its first two arguments bound, the class is an `OpenDestination`."""

    def __init__(
        self, context: LinkContext, options: DestinationOptions, link: DestinationEvents, attempt: int
    ) -> None:
        super().__init__(context, options.uris[attempt % len(options.uris)])
        self._options = options
        self._link = link
        self.is_open = False
        self._exchange, self._key = [
            None if name is None else name.encode() for name in (options.exchange, options.routing_key)
        ]
        self._queue = ""  # see `LinkPublishes`
        self._unconfirmed: dict[int, Message] = {}  # by tag, ascending
        self._next_tag = 1
        self._confirmed: list[Message] = []  # in this read
        self._returned: Counter[tuple[bytes, bytes, bytes]] = Counter()  # less those that were matched
        self._unroutable_tag = 0  # Warren has stored none from this one on
        self.run(self._open())

    def _open(self) -> Script:
        if self._options.is_verbatim and self.is_numbered:
            self._exchange, self._key, self._queue = None, None, self._options.routing_key or ""
        yield from self._options.setup(self)
        self.send_method(methods.ConfirmSelect())

    def send(self, messages: Sequence[Message], low: int) -> None:
        if not self._unconfirmed:
            self._returned.clear()
            self._unroutable_tag = 0
        self._unconfirmed.update(enumerate(messages, self._next_tag))
        self._next_tag += len(messages)
        frames: list[bytes] = []
        for dead_letter_vhost, alike in groupby(messages, attrgetter("dead_letter_vhost")):
            # Anywhere else, their x-death would name queues in which they have never been.
            are_dead_letters = self.uri.is_local and dead_letter_vhost == (self.uri.vhost or "/")
            for stretch in _split_at_gaps(list(alike)):
                if self.is_numbered:
                    numbers = LinkPublishes(stretch[0].sequence, stretch[0].number, low, self._queue)
                    frames.append(methods.method_frame(DATA_CHANNEL, numbers))
                if are_dead_letters:
                    frames.append(methods.method_frame(DATA_CHANNEL, LinkDeadLetters()))
                self._publish(stretch, frames)
        if frames:
            self.write(b"".join(frames))

    def _publish(self, messages: Sequence[Message], frames: list[bytes]) -> None:
        """Add to `frames`. At a large body, they are written, and the body behind them."""
        parts: list[bytes] = []
        room = self.frame_max - _FRAME_HEAD.size - len(_FRAME_END)
        for message in messages:
            if message.size_bytes > room and len(message.header) > room and ORIGINAL in message.header:
                self.warn_of_small_frames()  # `content_frames` leaves it out
            exchange, key = self._address(message)
            header = message.header
            if self._key is not None and b"CC" in header:
                header = without_routes(header)
            head = b"%c%b%c%b%b" % (len(exchange), exchange, len(key), key, header)
            if message.size_bytes <= COPIED_BYTES_MAX:
                parts += (RECORD_HEAD.pack(len(head), len(message.body)), head, message.body)
                continue
            self.write(
                b"".join([*frames, self._encode_frames([*parts, RECORD_HEAD.pack(len(head), 0), head, b""])])
            )
            parts.clear()
            frames.clear()
            self._write_body(memoryview(message.body))
        if parts:
            frames.append(self._encode_frames(parts))

    def _encode_frames(self, parts: list[bytes]) -> bytes:
        """Each message has three parts."""
        flags, count = bytes((self._options.is_mandatory,)), len(parts) // 3
        return content_frames(
            b"".join(parts), 0, count, DATA_CHANNEL, _PUBLISH, -1, b"", flags, self.frame_max
        )[0]

    def _write_body(self, body: memoryview) -> None:
        step = self.frame_max - _FRAME_HEAD.size - len(_FRAME_END)
        for at in range(0, len(body), step):
            payload = body[at : at + step]
            self.write(_FRAME_HEAD.pack(_BODY_FRAME, DATA_CHANNEL, len(payload)))
            self.write(payload)
            self.write(_FRAME_END)

    def _address(self, message: Message) -> tuple[bytes, bytes]:
        return (
            message.exchange if self._exchange is None else self._exchange,
            message.routing_key if self._key is None else self._key,
        )

    # -- events

    def on_method(self, method: methods.Method) -> None:
        if isinstance(method, methods.ConfirmSelectOk):
            self.is_open = True
            self._link.changed()
        elif isinstance(method, LinkUnroutable):
            self._unroutable_tag = tag = method.delivery_tag
            if (message := self._unconfirmed.pop(tag, None)) is not None:
                self._refuse([message], self._no_route_reason(message))
        elif isinstance(method, methods.BasicNack):
            tags = self._tags(method.delivery_tag, method.delivery_tag, is_multiple=method.multiple)
            messages = [self._unconfirmed.pop(tag) for tag in tags]
            for tag, message in zip(tags, messages, strict=True):
                has_one_queue = self.is_numbered and (self._queue or not self._address(message)[0])
                message.is_in_doubt |= not (has_one_queue or 0 < self._unroutable_tag < tag)
            if messages:
                address = self._describe_address(messages[0])
                self._refuse(messages, f"a queue refuses messages for {address}", seems_full=True)

    def on_messages(self, messages: list[Message]) -> None:
        if self._unconfirmed:
            self._returned.update([(each.exchange, each.routing_key, each.body) for each in messages])

    def on_ack(self, first: int, last: int, *, is_multiple: bool) -> None:
        messages = [self._unconfirmed.pop(tag) for tag in self._tags(first, last, is_multiple=is_multiple)]
        if not self._returned:
            self._confirmed += messages
            return
        returned = []
        for message in messages:
            if (content := (*self._address(message), message.body)) in self._returned:
                self._returned[content] -= 1
                message.is_in_doubt |= self._returned[content] < 0
                returned.append(message)
            else:
                self._confirmed.append(message)
        if returned:
            self._refuse(returned, self._no_route_reason(returned[0]))

    def on_read(self) -> None:
        confirmed, self._confirmed = self._confirmed, []
        if confirmed and not self.is_closed:
            self._link.confirmed(confirmed)

    def on_failure(self, reason: str) -> None:
        self._link.destination_failed(reason)

    def _tags(self, first: int, last: int, *, is_multiple: bool) -> list[int]:
        if is_multiple:
            return list(takewhile((last or self._next_tag).__ge__, self._unconfirmed))
        return [tag for tag in range(first, last + 1) if tag in self._unconfirmed]

    def _refuse(self, messages: list[Message], reason: str, *, seems_full: bool = False) -> None:
        self._link.refused(messages, Refusal(f"{self.uri}: {reason}", seems_full))

    def _no_route_reason(self, message: Message) -> str:
        return f"nothing takes messages for {self._describe_address(message)}: declare or bind a queue"

    def _describe_address(self, message: Message) -> str:
        exchange, key = [name.decode(errors="replace") for name in self._address(message)]
        if self._queue or not exchange:
            return f"queue {self._queue or key!r}"
        return f"exchange {exchange!r} with routing key {key!r}"


def _split_at_gaps(messages: Sequence[Message]) -> Iterable[Sequence[Message]]:
    """Cut messages where their numbers jump."""
    start = 0
    if messages[-1].number - messages[0].number >= len(messages):
        for at in range(1, len(messages)):
            if messages[at].number != messages[at - 1].number + 1:
                yield messages[start:at]
                start = at
    yield messages[start:]
