"""The link of a federated queue. It runs where the queue's shard is led, and pulls as much as demand.py allows."""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from node.broker.argument_tables import decode_table
from node.broker.metadata.records import QueueRecord
from node.broker.queues.consumer_summary import ConsumerSummary
from node.links.amqp.client import PREFETCH_MAX, AmqpClient, Script
from node.links.amqp.declarations import declare_missing
from node.links.amqp.destination import AmqpDestination, DestinationOptions
from node.links.amqp.source import AmqpSource, SourceOptions
from node.links.checkpointer import Checkpointer
from node.links.ends import Message, SourceEvents
from node.links.federation import headers
from node.links.federation.demand import LINK_PRIORITY, Demand
from node.links.federation.federated import FederatedResource
from node.links.interfaces import LinkContext, Status, StopReason
from node.links.link import Link, LinkOptions
from node.links.rabbitmq.stream_source import StreamSource
from node.links.spec import LinkStart
from node.links.stall import StallRecord
from node.message.field_types import Long, Table
from node.protocols.amqp091.wire.link_methods import LinkRelease
from node.protocols.amqp091.wire.methods import QueueDeclare

IDLE_RELEASE_MS: Final = 60_000
"""After so long without a consumer here, what a Warren has reserved for a broken connection goes to its own ones."""


class _DemandLimitedSource(StreamSource):
    """Its prefetch is the room that there is when it begins to consume."""

    def __init__(
        self,
        context: LinkContext,
        options: SourceOptions,
        link: SourceEvents,
        attempt: int,
        room: Callable[[], int],
    ) -> None:
        super().__init__(context, options, link, attempt)
        self._wanted_prefetch = room
        self.prefetch = self.unacked = 0
        self._may_have_reserved = True

    def consume(self, count_max: int | None) -> None:
        self.prefetch, self._may_have_reserved = max(self._wanted_prefetch(), 1), True
        super().consume(min(self.prefetch, count_max or PREFETCH_MAX))

    def release(self) -> None:
        if self._may_have_reserved and self.is_numbered and not self.unacked:
            self._may_have_reserved = False
            self.send_method(LinkRelease(self._options.queue, self.context.key))

    def _take_in(self, messages: list[Message]) -> None:
        self.unacked += len(messages)
        super()._take_in(messages)

    def ack(self, messages: Sequence[Message], *, is_oldest: bool) -> None:
        self.unacked -= len(messages)
        super().ack(messages, is_oldest=is_oldest)


class QueueLink:
    """A `RunningLink`."""

    def __init__(self, federated: FederatedResource, start: LinkStart) -> None:
        context, upstream = start.context, federated.upstream
        self._federated = federated
        self._start = start
        self._demand = Demand(self._consumers)
        self._source: _DemandLimitedSource | None = None
        self._checkpointer = Checkpointer(start)
        self._hop: Table = {}
        self._may_declare = True
        self._last_had_consumer_ms = context.now_ms()  # when the queue last had a consumer
        destination = DestinationOptions([upstream.destination], "", federated.name)
        self._link = Link(
            context,
            self._open_source,
            partial(AmqpDestination, context, destination),
            LinkOptions(
                rewrite=self._rewrite,
                reconnect_ms=upstream.reconnect_ms,
                has_demand=self._has_demand,
                complete_status=self._checkpointer.complete,
                may_send=self._checkpointer.may_send,
                stalls=StallRecord(start),
            ),
        )

    def tick(self) -> None:
        now_ms, source = self._start.context.now_ms(), self._source
        self._demand.sample(now_ms)
        if self._demand.windows:
            self._last_had_consumer_ms = now_ms
        if source is not None and source.is_open:
            if source.is_consuming and self._needs_new_prefetch(source.prefetch):
                source.cancel()  # AMQP cannot change the prefetch of a consumer, so the link starts another
            elif not source.is_consuming and now_ms >= self._last_had_consumer_ms + IDLE_RELEASE_MS:
                source.release()
        self._link.tick()

    def stop(self, reason: StopReason) -> None:
        self._may_declare = False
        self._link.stop(reason)

    def abort(self) -> None:
        self._link.abort()

    def status(self) -> Status:
        return self._link.status()

    def _queue_record(self) -> QueueRecord | None:
        return self._start.node.metadata.topology.queue(self._federated.vhost, self._federated.name)

    def _consumers(self) -> ConsumerSummary | None:
        record = self._queue_record()
        machine = record and self._start.node.shards.get(record.group)
        return machine.consumers_above_priority(record.uid, LINK_PRIORITY) if record and machine else None

    def _rewrite(self, message: Message) -> bool:
        has_moved = headers.rewrite_for_queue(message, self._federated.upstream, self._hop)
        self._demand.note_message(len(message.body), has_moved_before=has_moved)
        return True

    def _has_demand(self) -> bool:
        return self._must_keep_consuming() or self._demand.room() > (
            self._source.unacked if self._source else 0
        )

    def _must_keep_consuming(self) -> bool:
        """The upstream deletes an auto-delete queue, with its messages, when its last consumer cancels."""
        record = self._queue_record()
        return record is not None and record.auto_delete and self._demand.windows > 0

    def _wanted_prefetch(self) -> int:
        prefetch = self._federated.upstream.prefetch or PREFETCH_MAX
        return min(
            prefetch, PREFETCH_MAX if self._must_keep_consuming() else self._demand.room(), PREFETCH_MAX
        )

    def _needs_new_prefetch(self, prefetch: int) -> bool:
        capacity = self._demand.windows + self._demand.read_ahead()
        return not self._must_keep_consuming() and (
            self._wanted_prefetch() > 2 * prefetch or prefetch > 2 * capacity
        )

    def _open_source(self, link: SourceEvents, attempt: int) -> AmqpSource:
        federated = self._federated
        options = SourceOptions(
            federated.upstream.sources,
            federated.upstream_name,
            setup=self._set_up,
            prefetch=federated.upstream.prefetch,
            consumer_tag=federated.consumer_tag,
            arguments={"x-priority": Long(LINK_PRIORITY)},
            checkpointer=self._checkpointer,
        )
        self._source = _DemandLimitedSource(
            self._start.context, options, link, attempt, self._wanted_prefetch
        )
        return self._source

    def _set_up(self, client: AmqpClient) -> Script:
        """A deleted queue is declared again only for a consumer. Otherwise a pair could never be deleted."""
        federated, own = self._federated, self._queue_record()
        federated.upstream_site(client, federated.own_site(self._start))
        name = federated.upstream_name
        self._hop = {"uri": str(client.uri), "queue": name}
        declare = None
        if own is not None and (self._may_declare or self._demand.windows):
            arguments = dict(decode_table(own.table_without_dormant))
            declare = QueueDeclare(
                0, name, durable=own.durable, auto_delete=own.auto_delete, arguments=arguments
            )
        yield from declare_missing(QueueDeclare(queue=name, passive=True), declare)
        self._may_declare = False
