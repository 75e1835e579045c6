"""The one channel of a STOMP connection: it declares the queues of SENDs, writes MESSAGEs, and ends at an error."""

from collections.abc import Callable
from typing import Final

from node.broker.effects import Slice
from node.broker.metadata.records import QueueRecord
from node.errors import AmqpError, InternalError
from node.message.channel_events import ChannelEvent, Publish, Request
from node.message.codec import totals
from node.message.published_run import parse_destination
from node.protocols.stomp.connection.connection import Connection
from node.protocols.stomp.connection.events import (
    Abort,
    ChargeTransaction,
    Commit,
    FrameAction,
    OpenTempQueue,
    SendDetails,
    Subscribe,
    Unsubscribe,
)
from node.protocols.stomp.connection.subscriptions import Subscriptions
from node.protocols.stomp.session.destinations import shared_queue_options
from node.protocols.stomp.wire.errors import FrameRefused, StompError
from node.protocols.stomp.wire.frames import Headers, flag_in
from node.protocols.stomp.wire.messages import message_frames
from node.session.access.access_control import require_access
from node.session.channels.channel import ClientChannel
from node.session.channels.transaction import Transaction
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.session.flow_control.accounting import EVENT_BYTES
from node.session.pending_requests import Script
from node.session.topology.destinations import ensure_queue, require_queue

HEADER_OVERHEAD_BYTES: Final = 100
"""What a header of a waiting frame is charged beside its text."""
REMEMBERED_QUEUES_MAX: Final = 64
"""A connection remembers so many queues that it has sent to. Then it starts over, and renews them again."""


class StompChannel(ClientChannel):
    """The `head` of a consumer is the prefix of its subscription.

    Args:
        leave: ends the connection when all that is in flight has its answer.

    Attributes:
        exchange_consumer_tags: of the subscriptions to exchanges, which have queues of their own.
    """

    __slots__ = (
        "_current_seq",
        "_declared_destinations",
        "_receipt_bytes",
        "default_prefetch",
        "exchange_consumer_tags",
        "leave",
        "subscriptions",
        "transactions",
    )  # fmt: skip

    wire: Connection

    def __init__(
        self,
        session: ClientSession,
        wire: Connection,
        subscriptions: Subscriptions,
        *,
        prefetch: int,
        start: Callable[[StompChannel, FrameAction], None],
        leave: Callable[[], None],
        on_end: Callable[[ClientChannel], None],
    ) -> None:
        super().__init__(session, wire, start, on_end)
        self.subscriptions = subscriptions
        self.default_prefetch = prefetch
        self.leave = leave
        self.exchange_consumer_tags: set[str] = set()
        self.transactions: dict[bytes, Transaction] = {}
        self._current_seq = 0  # of the running event, for `Connection.set_closing_error`
        self._receipt_bytes = 0
        self._declared_destinations: set[bytes] = set()  # the destinations of its SENDs that name a queue

    # Events

    def _dispatch(self, event: ChannelEvent) -> None:
        self.transaction = None
        if type(event) is Publish:
            queues, name = event.details
            self._current_seq, self.transaction = event.first_seq, self.transactions.get(name)
            if queues and (at := self._first_without_queue(event)) is not None:
                self.run(self._provide_queue_mid_burst(event, at))
                return
        elif type(event) is Request:
            self._current_seq = event.method.last_seq
        super()._dispatch(event)

    def _first_without_queue(self, burst: Publish) -> int | None:
        """Each burst looks, so a queue that was deleted is declared again."""
        find, vhost = self.session.node.metadata.topology.queue, self.session.vhost
        missing = {
            args
            for args, headers in burst.details.queues.items()
            if (record := find(vhost, args[2:-1].decode())) is None
            or (
                headers is not None
                and args not in self._declared_destinations
                and self._needs_redeclare(args, record)
            )
        }
        return next((at for at, run in enumerate(burst.runs) if run[0] in missing), None) if missing else None

    def _needs_redeclare(self, args: bytes, record: QueueRecord) -> bool:
        """As in RabbitMQ, a connection's first SEND declares its queue, which is a use for x-expires."""
        if not record.settings.expires_ms:
            self._remember_declared(args)
        return bool(record.settings.expires_ms)

    def _remember_declared(self, args: bytes) -> None:
        if len(self._declared_destinations) >= REMEMBERED_QUEUES_MAX:
            self._declared_destinations.clear()
        self._declared_destinations.add(args)

    def _provide_queue_mid_burst(self, burst: Publish, at: int) -> Script:
        """Publish the runs before `at`, and declare or require the queue of that one. The rest is the next event."""
        before, args = burst.runs[:at], burst.runs[at][0]
        headers = burst.details.queues.pop(args)
        rest = Publish(
            self.wire, burst.runs[at:], burst.first_seq and burst.first_seq + totals(before)[0], burst.details
        )
        self.session.charge(self._waiting_bytes(rest))
        self._line().appendleft(rest)
        yield from self._publish_when_current(before, 0, burst.first_seq)
        yield from require_access(self, "write", "exchange", "")
        name = parse_destination(args).routing_key
        if headers is None:
            yield from require_queue(self, name)
            return
        options = shared_queue_options(headers, durable=flag_in(headers, b"durable", default=True))
        yield from ensure_queue(self, name, options)
        self._remember_declared(args)

    def _waiting_bytes(self, event: ChannelEvent) -> int:
        match event:
            case Publish(details=SendDetails(queues, name)):
                return EVENT_BYTES + sum(map(_size_of, filter(None, queues.values()))) + len(name or b"")
            case Request(method=FrameAction(Subscribe(frame) | Unsubscribe(frame))):
                return EVENT_BYTES + _size_of(frame.headers)
            case Request(
                method=FrameAction(ChargeTransaction(text) | Commit(text) | Abort(text) | OpenTempQueue(text))
            ):
                return EVENT_BYTES + len(text)
        return EVENT_BYTES

    # Answers

    def done(self, step: FrameAction) -> None:
        self.wire.confirm([(step.first_seq, step.last_seq)])
        self.session.touch()
        self.charge_receipts()

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        super().confirm(ranges, ok=ok)
        self.charge_receipts()
        if not ok and self.wire.is_failing and not self.is_silenced:
            self.leave()

    def charge_receipts(self) -> None:
        """Receipts that wait count for back-pressure: one slow shard holds back all behind it."""
        size_bytes = 0 if self.is_silenced else self.wire.receipts.size_bytes
        more_bytes, self._receipt_bytes = size_bytes - self._receipt_bytes, size_bytes
        if more_bytes > 0:
            self.session.charge(more_bytes)
        elif more_bytes:
            self.session.release(-more_bytes)

    def fail(self, error: AmqpError) -> None:
        error.drop_traceback()
        if isinstance(error, FrameRefused):
            self.wire.refuse(error, self._current_seq)
            self.session.touch()
            self.charge_receipts()
        elif self.is_silenced or self.is_busy or isinstance(error, InternalError):  # busy: a timeout
            self.session.fail(error)
        else:
            self.wire.set_closing_error(error, self._current_seq)
            self.leave()

    def _subject(self) -> str:
        return f"a destination in vhost '{self.session.vhost}'"

    def end(self) -> None:
        for transaction in self.transactions.values():
            transaction.clear()
        super().end()
        self.charge_receipts()

    # Deliveries

    def write_records(self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int) -> None:
        subscription, count = self.subscriptions.by_prefix[head], piece.count
        unacked, template = subscription.unacked, subscription.template
        number = unacked.record(holder, piece.first_id, count) if holder else unacked.skip(count)
        is_redelivered = piece.redelivery is not None
        self._write(message_frames(data, offset, count, template, number, is_redelivered=is_redelivered))

    def write_packed(self, consumer: ClientConsumer, count: int, packed: bytes) -> None:
        subscription = self.subscriptions.by_prefix[consumer.head]
        number = subscription.unacked.skip(count)
        self._write(message_frames(packed, 0, count, subscription.template, number, is_redelivered=False))
        for traffic in self.holders[consumer.id].traffic:
            traffic.deliver_no_ack += count

    def _write(self, frames: list[bytes]) -> None:
        self.wire.send(frames)
        self.count_output(sum(map(len, frames)))

    def _end_forbidden(self, consumer: ClientConsumer, error: AmqpError) -> None:
        consumer.suspend()
        if not self.wire.is_leaving:
            self.wire.set_closing_error(error, 0)
            self.leave()

    def cancelled(self, consumer: ClientConsumer) -> None:
        """Clients subscribe again only on a new connection, so this one ends."""
        queue = self.holders[consumer.id].queue
        super().cancelled(consumer)
        text = (
            f"The server has canceled a subscription: queue '{queue}' is deleted, or an ack has timed out.\n"
        )
        subscription_id = self.subscriptions.by_prefix[consumer.head].id
        if not self.wire.is_leaving:
            self.wire.set_closing_error(StompError("Server cancelled subscription", text, subscription_id), 0)
            self.leave()


def _size_of(headers: Headers) -> int:
    return sum([HEADER_OVERHEAD_BYTES + len(name) + len(value) for name, value in headers.items()])
