"""An address of any AMQP 1.0 broker as the source of a link.

The credit and the unsettled messages together stay within the prefetch. Credit is taken back at `cancel`, and while a
message is overdue (`Locks`). Not all brokers say when that has taken effect, so a few messages may still come.
"""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from hashlib import blake2b
from typing import Final

from node.links.amqp.client import PREFETCH_MAX
from node.links.amqp.source import BUSY_POLL_MS, IDLE_POLL_MS
from node.links.amqp10.client import HANDLE, OUTCOMES, TERMINUS_DURABILITY, Terminus
from node.links.amqp10.messages import Decoder, stable_fields
from node.links.amqp10.transfers import TransferReader
from node.links.ends import Message, Source, SourceEvents
from node.links.interfaces import LinkContext
from node.message.content_header import find_header
from node.message.field_types import Table
from node.protocols.amqp10.connection.serial import MASK, unwrap
from node.protocols.amqp10.session.filters import STREAM_ARGUMENTS
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.errors import Condition
from node.protocols.amqp10.wire.types import Described, Symbol

OVERDUE_MS: Final = 1_000
"""No lock is that short."""
REMEMBERED_MAX: Final = 10_000
_IDENTITY_ANNOTATIONS: Final = (b"x-opt-sequence-number", b"x-opt-enqueued-time")
_LOCK_ANNOTATION: Final = b"x-opt-locked-until"


class Locks:
    """Copes with a source that locks a delivery only for a time, and then delivers it again, as Azure Service Bus does.

    AMQP does not tell a receiver that a lock has expired: its `accepted` just has no effect. So a source grants no
    credit while it holds an overdue message, which would come again and again. When it has forwarded one, it expects it
    back.

    One for each connection.

    Attributes:
        prefetch_max: once locks have expired, about as many messages as the link forwards before they are overdue.
        may_expire: false for a broker that is known to have no such locks.
    """

    def __init__(self, now_ms: Callable[[], int]) -> None:
        self._now_ms = now_ms
        self.prefetch_max = PREFETCH_MAX
        self.may_expire = True
        self._reads: deque[tuple[int, int]] = deque()  # with unsettled messages: its last number, and when
        self._has_settled_late = self._have_expired = False
        self._forwarded: dict[bytes, None] = {}  # the identities of those that were settled late

    @property
    def is_overdue(self) -> bool:
        return bool(self._reads) and self._now_ms() >= self._reads[0][1] + OVERDUE_MS

    def find_repeats(self, messages: list[Message]) -> list[Message]:
        """Those of new deliveries that the link has forwarded already."""
        if not self._has_settled_late:
            return []
        again = [each for each in messages if each.is_redelivered]
        if again and not self._have_expired:
            self._have_expired, self.prefetch_max = True, 1
        return [each for each in again if _identity(each) in self._forwarded]

    def hold(self, messages: list[Message]) -> None:
        self._reads.append((messages[-1].number, self._now_ms()))

    def settle(self, messages: Sequence[Message], *, is_oldest: bool, is_last: bool) -> None:
        """For `is_oldest` see `Source.ack`. `is_last`: none is unsettled now."""
        is_late = self.may_expire and self.is_overdue
        if is_late:
            self._has_settled_late = True
            self._remember(messages)
        if self._have_expired:
            change = -len(messages) if is_late else len(messages)
            self.prefetch_max = min(max(self.prefetch_max + change, 1), PREFETCH_MAX)
        if is_last:
            self._reads.clear()
        while is_oldest and self._reads and self._reads[0][0] <= messages[-1].number:
            self._reads.popleft()

    def _remember(self, messages: Sequence[Message]) -> None:
        self._forwarded.update(dict.fromkeys(filter(None, map(_identity, messages))))
        if len(self._forwarded) > REMEMBERED_MAX:
            self._forwarded = dict.fromkeys(list(self._forwarded)[-REMEMBERED_MAX // 2 :])


@dataclass(slots=True, frozen=True)
class ReceiverOptions:
    """`open_stream` makes the source that takes over at a stream of RabbitMQ or Warren, and keeps the link's offset."""

    terminus: Terminus
    open_stream: Callable[[SourceEvents, int], Source]
    prefetch: int = 1_000
    link_name: str = ""
    filters: Table = field(default_factory=dict)


class Amqp10Source(TransferReader):
    """A `Source`. With its first two arguments bound, the class is an `OpenSource`."""

    role = "source"
    is_limited = False
    wait_reason = ""

    def __init__(
        self, context: LinkContext, options: ReceiverOptions, link: SourceEvents, attempt: int
    ) -> None:
        super().__init__(context, options.terminus, attempt)
        self._options, self._link, self._attempt = options, link, attempt
        self.is_consuming = self._is_finishing = self._has_finished = False
        self._prefetch = self._unsettled_count = 0
        self._delivery_count = self._delivery_limit = 0  # their difference is the credit
        self._sequence_id, self._next_number = int.from_bytes(context.random_bytes(8), "big"), 1
        self._decoder = Decoder(is_rabbitmq=False)
        self._delivered: list[Message] = []  # in this read
        self._locks = Locks(context.now_ms)
        self._polled_ms, self._delivered_ms = context.now_ms(), 0

    @property
    def backlog(self) -> int | None:
        count = None if self.lookup is None else self.lookup.count
        return 1 if count == 0 and self._partial is not None else count

    @property
    def due_times(self) -> None:
        return None

    @property
    def is_idle(self) -> bool:
        return not self._unsettled_count and self._partial is None

    def attach(self) -> p.Attach:
        filters = {name: Described(Symbol(name), value) for name, value in self._options.filters.items()}
        source = p.Source(
            self.terminus.address,
            TERMINUS_DURABILITY,
            "never",
            filter=filters or None,
            default_outcome=p.RELEASED,
            outcomes=OUTCOMES,
            capabilities=self.asked_capabilities,
        )
        name = self._options.link_name or self.name
        return p.Attach(name, HANDLE, p.RECEIVER, p.SEND_UNSETTLED, source=source, target=p.Target())

    def tick(self) -> None:
        super().tick()
        if self._locks.is_overdue:
            self._withdraw_credit()
        lookup, now_ms = self.lookup, self.context.now_ms()
        if self.is_open and lookup is not None and lookup.count is not None and not lookup.is_busy:
            is_idle = not lookup.count and self._delivered_ms < self._polled_ms
            if now_ms >= self._polled_ms + (IDLE_POLL_MS if is_idle else BUSY_POLL_MS):
                self._polled_ms = now_ms
                lookup.ask()

    def consume(self, count_max: int | None) -> None:
        self.is_consuming = True
        self._prefetch = min(self._options.prefetch or PREFETCH_MAX, count_max or PREFETCH_MAX, PREFETCH_MAX)
        self._renew_credit()

    def cancel(self) -> None:
        self.is_consuming = False
        self._withdraw_credit()

    def set_reading(self, *, is_reading: bool) -> None:
        self.intake.request_reading(
            is_reading=is_reading, needs_answers=not (self.is_attached and self.is_consuming)
        )

    def ack(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        is_last = len(messages) == self._unsettled_count
        self._locks.settle(messages, is_oldest=is_oldest, is_last=is_last)
        self._accept(messages)

    def is_repeat(self, message: Message, earlier: Message) -> bool:
        return message.body == earlier.body and stable_fields(message) == stable_fields(earlier)

    def suspend(self) -> None:
        raise AssertionError("only a numbered source is suspended")

    def finish(self, returned: Sequence[Message], *, is_deleted: bool) -> None:  # noqa: ARG002 - an override
        """The broker releases all that is unsettled. Only a closing detach deletes a durable subscription."""
        self.is_open = self.is_attached = False
        self._is_finishing, self._partial = True, None
        self._renew_deadline()
        self.intake.expect(0)
        self.set_reading(is_reading=True)
        self.intake.after_read()
        self.session.send(p.Detach(HANDLE, closed=is_deleted))

    def _accept(self, messages: Sequence[Message]) -> None:
        self.write(self.dispositions([message.tag for message in messages], p.ACCEPTED))
        self._unsettled_count -= len(messages)
        self._renew_credit()

    def _withdraw_credit(self) -> None:
        if self.is_attached and self._delivery_limit > self._delivery_count:
            self._delivery_limit = self._delivery_count
            self._send_flow()

    def _renew_credit(self) -> None:
        """A quarter of the prefetch at a time."""
        prefetch = min(self._prefetch, self._locks.prefetch_max)
        count_max = self._delivery_count + prefetch - self._unsettled_count
        if (
            self.is_consuming
            and self.is_attached
            and 4 * (count_max - self._delivery_limit) >= prefetch
            and not self._locks.is_overdue
        ):
            self._delivery_limit = count_max
            self._send_flow()

    def _send_flow(self) -> None:
        credit = max(self._delivery_limit - self._delivery_count, 0)
        self.session.send_flow(handle=HANDLE, delivery_count=self._delivery_count & MASK, link_credit=credit)

    # -- events

    def on_lookup(self) -> None:
        if self.lookup is not None and self.lookup.is_stream and not (self.is_open or self._is_finishing):
            self._switch_to_stream_source()
        elif self._lacks_subscription:
            self._has_finished = True  # there is nothing to clean up
            self.fail(
                "the broker keeps no subscription to an exchange: bind a queue, and name it in src-address"
            )
        elif self._would_delete_queue:
            self._has_finished = True
            self.fail(
                f"the broker would delete the auto-delete queue {self.terminus.queue!r} with its messages when "
                "the shovel pauses: use the src-protocol amqp091, or a queue without auto-delete"
            )
        else:
            super().on_lookup()

    @property
    def _would_delete_queue(self) -> bool:
        is_first_answer = not (self.is_open or self._is_finishing)
        goes_with_link = self.lookup is not None and self.lookup.goes_with_link
        return is_first_answer and goes_with_link

    @property
    def _lacks_subscription(self) -> bool:
        """RabbitMQ would bind a new queue for each attach, and leave the earlier ones to fill for ever."""
        is_exchange = self.terminus.address.startswith(("/topic/", "/exchange/"))
        # Warren offers both since 1.1. The newest RabbitMQ offers only the first.
        has_jms = {"SHARED-SUBS", "DELAYED_DELIVERY"}.issubset(self.capabilities)
        return is_exchange and self.is_rabbitmq and not has_jms

    def _switch_to_stream_source(self) -> None:
        if ignored := [name for name in self._options.filters if name not in STREAM_ARGUMENTS.values()]:
            self.fail(f"a link cannot filter a stream by {ignored[0]!r}: remove it from src-consumer-args")
        else:
            self.close()
            self._link.source_replaced(self._options.open_stream(self._link, self._attempt))

    def on_attached(self, attach: p.Attach) -> None:
        applied = (attach.source and attach.source.filter) or {}
        is_copied = attach.source is not None and attach.source.distribution_mode == "copy"
        if is_copied and self.lookup is not None and not (self.is_open or self._is_finishing):
            self._switch_to_stream_source()  # a stream whose lookup has failed
        elif ignored := [name for name in self._options.filters if name not in applied]:
            self.fail(f"the broker has no filter {ignored[0]!r}: remove it from src-consumer-args")
        elif not self._is_finishing:
            self.is_open, self._decoder = True, Decoder(is_rabbitmq=self.is_rabbitmq)
            self._locks.may_expire = not self.is_rabbitmq
            self._delivery_count = self._delivery_limit = attach.initial_delivery_count or 0
            self._renew_credit()
            self._link.changed()

    def on_frame(self, body: p.Flow | p.Transfer | p.Disposition, payload: bytes) -> None:
        if isinstance(body, p.Transfer):
            self._on_transfer(body, payload)
        elif isinstance(body, p.Flow) and body.handle is not None:
            if body.delivery_count is not None and self._partial is None:  # it may have given up credit
                count = unwrap(body.delivery_count, near=self._delivery_count)
                self._delivery_count = max(self._delivery_count, count)
                self._renew_credit()
            if body.echo:
                self._send_flow()

    def _decode(self, payloads: list[bytes]) -> list[Message]:
        return self._decoder.decode(payloads)

    def _on_aborted(self) -> None:
        self._delivery_count += 1
        self._renew_credit()

    def _take(self, first_id: int, messages: list[Message]) -> None:
        sequence, shift = self._sequence_id, self._next_number - first_id
        for tag, message in enumerate(messages, first_id):
            message.tag, message.sequence, message.number = tag, sequence, tag + shift
        self._next_number += len(messages)
        self._delivery_count += len(messages)
        self._unsettled_count += len(messages)
        self._delivered += messages

    def on_read(self) -> None:
        delivered, self._delivered = self._delivered, []
        if delivered and self.is_open and self.is_attached:
            self._delivered_ms = self.context.now_ms()
            if repeats := dict.fromkeys(self._locks.find_repeats(delivered)):
                self._accept(list(repeats))
                delivered = [each for each in delivered if each not in repeats]
            if delivered:
                self._locks.hold(delivered)
                self._link.delivered(delivered)

    def on_detached(self, detach: p.Detach) -> None:
        if self._is_finishing:
            self._has_finished = detach.error is None
            self._fail_with(detach.error, "logged out")
        else:
            super().on_detached(detach)

    def on_failure(self, reason: str) -> None:
        self._link.source_failed(reason, is_clean=self._has_finished or self.condition == Condition.NOT_FOUND)


def _identity(message: Message) -> bytes:
    """Empty unless the broker numbers its messages: without that, two messages may be equal in all that they have."""
    values = [find_header(message.header, name) for name in _IDENTITY_ANNOTATIONS]
    if not (values[0] and find_header(message.header, _LOCK_ANNOTATION)):
        return b""
    digest = blake2b(b"".join(values), digest_size=16)
    digest.update(message.body)
    return digest.digest()
