"""A link on which the client consumes: one consumer, whose limit is the link's credit."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from node.broker.effects import PartlyLost, Slice
from node.broker.metadata.accounts.permissions import resource_name
from node.errors import ContentTooLarge
from node.limits import NAME_BYTES_MAX
from node.message.channel_events import Request, Settle
from node.protocols.amqp10.connection.events import CreditChange
from node.protocols.amqp10.connection.link import ACTIVE
from node.protocols.amqp10.connection.outgoing import OutgoingLink
from node.protocols.amqp10.session.link import LinkChannel, OnEnd
from node.protocols.amqp10.session.termini import Terminus
from node.protocols.amqp10.session.work import Work
from node.protocols.amqp10.wire.errors import Amqp10Error, Condition
from node.protocols.amqp10.wire.performatives import Modified
from node.protocols.amqp10.wire.stamps import with_stamp_properties
from node.session.channels.consume import consume
from node.session.channels.holder import ConsumerOptions, Holder
from node.session.channels.settle import REQUEUE_DISPOSITIONS
from node.session.clients.client import ClientSession
from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.shared_slices import SharedRecords
from node.session.pending_requests import Script
from node.session.topology.lookup import query_state

CONSUMER_TIMEOUT_PROPERTY = "rabbitmq:consumer-timeout"
_FLOW = CreditChange.FLOW  # enum attribute access is slow


class _TxnSettlement(NamedTuple):
    work: Work
    event: Settle | None


class ConsumingLink(LinkChannel):
    """`on_held` is called when its frames have to wait for the session window.

    A link that outlasts a consumer timeout has no consumer until the client has settled all that it held. Then it
    starts a new one. `_cancelled_consumer` is the old one meanwhile.
    """

    __slots__ = ("_cancelled_consumer", "_credit", "_on_window_full")

    wire: OutgoingLink

    def __init__(
        self, session: ClientSession, wire: OutgoingLink, on_end: OnEnd, on_held: Callable[[], None]
    ) -> None:
        super().__init__(session, wire, on_end)
        self.limit = self._credit = ClientCredit(session, wire)
        self._on_window_full = on_held
        self._cancelled_consumer: ClientConsumer | None = None

    def _attach(self, terminus: Terminus, /) -> Script:
        attach, is_settled = self.wire.attach, self.wire.is_presettled
        outbound = yield from terminus.open_source(
            attach.source, is_settled=is_settled, properties=attach.properties
        )
        tag = attach.name[:NAME_BYTES_MAX]
        options = ConsumerOptions(
            outbound.arguments,
            no_ack=is_settled,
            exclusive=outbound.is_exclusive,
            filter=outbound.filter,
            bound=outbound.bound,
        )
        if (timeout_ms := self._consumer_timeout_ms) is not None:
            options = options._replace(arguments={**options.arguments, "x-consumer-timeout": timeout_ms})
        yield from consume(self, outbound.queue, tag, options)
        source = terminus.attached(outbound)
        self.address, self.queue = source.address, outbound.queue
        self.wire.accept(source, attach.target)
        self.session.touch()
        self._start_deliveries(self.consumers[tag])

    @property
    def _consumer_timeout_ms(self) -> int | None:
        """A value that is no duration is ignored."""
        value = (self.wire.attach.properties or {}).get(CONSUMER_TIMEOUT_PROPERTY)
        return int(value) if isinstance(value, int) and not isinstance(value, bool) and value >= 0 else None

    def _start_deliveries(self, consumer: ClientConsumer) -> None:
        """RabbitMQ 4.3 calls each competing consumer active. Here only a queue that releases sends that flow."""
        settings = consumer.settings
        if settings.timeout_action == "release" and not settings.single_active:
            self._credit.tell_active(is_active=True)
        self._credit.start(consumer)

    @property
    def _is_default_outcome_failed(self) -> bool:
        default = self.wire.default_outcome
        return isinstance(default, Modified) and default.delivery_failed

    def execute(self, method: CreditChange | ClientConsumer | _TxnSettlement | Work, /) -> None:
        if method is _FLOW:
            self._credit.update()
            if self._cancelled_consumer is not None:
                self._end_idle_drain()
        elif isinstance(method, CreditChange):
            self._credit.resume()
        elif isinstance(method, _TxnSettlement):
            method.work.retire(self, method.event)
            if self._cancelled_consumer is not None:
                self._lose_deliveries(self._cancelled_consumer)
        elif isinstance(method, Work):
            self.run(method.await_discharge(self))
        else:
            self.run(self._after_cancel(method))

    def retire(self, work: Work, event: Settle | None) -> None:
        work.expect(self)
        self.handle(Request(self.wire, _TxnSettlement(work, event)))

    def settle(self, event: Settle) -> None:
        if self._credit.is_exact:
            self._credit.before_settling(sum([last - first + 1 for _, first, last in event.deliveries]))
        super().settle(event)
        if event.outcome in REQUEUE_DISPOSITIONS:
            self._credit.returned()
        if (cancelled := self._cancelled_consumer) is not None:
            cancelled.limits.unacked -= sum([last - first + 1 for _, first, last in event.deliveries])
            if not cancelled.limits.unacked:
                self.handle(Request(self.wire, cancelled))

    # Deliveries

    def write(self, consumer: ClientConsumer, piece: Slice) -> None:
        """A message that is too large for the client ends the link, and stays in its queue."""
        try:
            super().write(consumer, piece)
        except ContentTooLarge as error:
            if piece.count > 1:  # those before it are sent
                raise PartlyLost(piece, piece.count // 2) from None
            consumer.read_ahead.put_back(piece)
            self.fail(error)

    def write_shared(self, consumer: ClientConsumer, piece: Slice, records: SharedRecords) -> bool:
        try:
            return super().write_shared(consumer, piece, records)
        except ContentTooLarge:
            return False

    def stamp(self, holder: Holder, slices: Sequence[Slice], data: bytes, offset: int) -> tuple[bytes, int]:
        data, offset = super().stamp(holder, slices, data, offset)
        return with_stamp_properties(data, offset, sum([piece.count for piece in slices]))

    def write_records(self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int) -> None:  # noqa: ARG002 - an override
        wire = self.wire
        _, _, _, count, first_id, redelivery = piece
        delivery_count = redelivery.delivery_count if redelivery else 0
        self.count_output(
            wire.send_records(
                data,
                offset,
                count,
                holder=holder,
                first_id=first_id,
                redelivered=redelivery is not None,
                attempts=delivery_count,
            )
        )
        if wire.is_presettled:
            self._credit.presettled = piece.ids
        if wire.windows.held_handle is not None:
            self._on_window_full()

    # The end

    def cancelled(self, consumer: ClientConsumer) -> None:
        super().cancelled(consumer)
        is_asked = consumer.settings.timeout_action == "release" or self._consumer_timeout_ms is not None
        if is_asked and not (consumer.reads_stream or self.transactions):
            self._cancelled_consumer = consumer
            self.handle(Request(self.wire, consumer))
        else:
            self._lose_deliveries(consumer)

    def _lose_deliveries(self, consumer: ClientConsumer) -> None:
        """The link must end, because that is how its transactions learn of the loss."""
        self._cancelled_consumer = None
        for work in self.transactions:
            work.lose_deliveries(self)
        self.handle(Request(self.wire, consumer))

    def _after_cancel(self, consumer: ClientConsumer) -> Script:
        """Only the group can tell why: a queue leaves the metadata later."""
        if consumer.id not in self.holders:  # its successor has started
            return
        queue = resource_name("queue", self.queue, self.session.vhost)
        if (yield from query_state(self, consumer.group, consumer.uid)) is None:
            raise Amqp10Error(Condition.RESOURCE_DELETED, f"{queue} is deleted")
        wire = self.wire
        if self._cancelled_consumer is None or wire.windows.held_handle == wire.handle:
            raise Amqp10Error(
                Condition.DETACH_FORCED,
                f"{queue} has cancelled the consumer, as it does after the consumer timeout",
            )
        if wire.state is not ACTIVE:
            return
        if consumer.settings.single_active:
            wire.tell_active(is_active=False)
        if consumer.limits.unacked:
            wire.release_unsettled()
            self._end_idle_drain()
        else:
            yield from self._consume_again(consumer)

    def _end_idle_drain(self) -> None:
        if self.wire.is_draining:
            self.wire.drained()
        self.session.touch()

    def _consume_again(self, cancelled: ClientConsumer) -> Script:
        self._cancelled_consumer, options = None, self.holders.pop(cancelled.id).options
        self.wire.forget_holders()
        self.limit = self._credit = ClientCredit(self.session, self.wire)
        yield from consume(self, self.queue, cancelled.tag, options)
        self._start_deliveries(self.consumers[cancelled.tag])

    def free(self, *, is_awaited: bool) -> None:
        """Unsettled deliveries have failed only if the connection breaks, or the source's default outcome says so.

        Clients take hundreds in advance. Those must not reach their delivery limit because links come and go.
        """
        if not self.session.ended and (
            not self._is_default_outcome_failed or (is_awaited and self._holds_only_prefetch)
        ):
            for consumer in self.consumers.values():
                consumer.release_all()
        super().free(is_awaited=is_awaited)

    @property
    def _holds_only_prefetch(self) -> bool:
        """Before Qpid JMS closes in order, it settles what the application has seen, and leaves the rest unsettled.

        Its default outcome would count a failure for up to 1,000 unseen messages, which maxRedeliveries discards.
        """
        return self._is_qpid_jms and not (self.transactions or self.wire.windows.shared.has_peer_failed)

    @property
    def _is_qpid_jms(self) -> bool:
        return self.session.handshake.client_properties.get("product") == "QpidJMS"
