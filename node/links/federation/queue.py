"""The link of a federated queue. It runs where the queue's shard is led, and pulls as much as `Demand` allows."""

from collections import deque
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

LINK_PRIORITY: Final = -1
READ_AHEAD_MS: Final = 1_000
"""Fast consumers get this much work in advance. Otherwise each of their windows would cost several round trips."""
QUEUE_LIMIT_DIVISOR: Final = 4
"""The read-ahead takes at most one of so many shares of a queue's length limit or time to live."""


class Demand:
    """How many messages a federated queue can use, by the state of its consumers in the local replica.

    Links consume with a negative priority, and such consumers create no demand. Fast consumers get a read-ahead, which
    waits in the queue, where another link may take it. So that two read-aheads do not pass the same messages back and
    forth, there is none while both hold: the link brings messages that have moved before, and other links take some.

    `consumers` gives None while there is no such queue here. `windows`: their prefetch at the last sample.
    """

    def __init__(self, consumers: Callable[[], ConsumerSummary | None]) -> None:
        self._consumers = consumers
        self.windows = 0
        self._settled_at_last_sample: dict[tuple[int, int], int] = {}  # at the last sample
        # When; and since the one before, how many were settled, and whether it was contested.
        self._samples: deque[tuple[int, int, bool]] = deque()
        self._excess_ack_rate = 0  # settled in all samples, beyond one window each
        self._has_competing_links = False
        self._seen_attach_count = 0  # a link may come and go between two samples
        self._was_last_federated = True  # the newest message
        self._largest_body_bytes = 1

    def sample(self, now_ms: int) -> None:
        consumers, samples = self._consumers(), self._samples
        if consumers is None:
            self.windows = self._excess_ack_rate = 0
            return
        settled = sum(
            [count - self._settled_at_last_sample.get(key, count) for key, count in consumers.settled.items()]
        )
        samples.append(
            (
                now_ms,
                settled,
                consumers.has_lower_priority or consumers.attached_ever != self._seen_attach_count,
            )
        )
        while samples[0][0] <= now_ms - READ_AHEAD_MS:
            samples.popleft()
        self._settled_at_last_sample, self.windows = consumers.settled, consumers.windows
        self._seen_attach_count = consumers.attached_ever
        self._excess_ack_rate = (
            max(sum([count for _, count, _ in samples]) - self.windows, 0)
            if self._settled_at_last_sample
            else 0
        )
        self._has_competing_links = any(is_contested for _, _, is_contested in samples)

    def note_message(self, body_bytes: int, *, has_moved_before: bool) -> None:
        self._largest_body_bytes, self._was_last_federated = (
            max(self._largest_body_bytes, body_bytes),
            has_moved_before,
        )

    def room(self) -> int:
        consumers = self._consumers()
        return 0 if consumers is None else consumers.room + self._read_ahead(consumers)

    def read_ahead(self) -> int:
        consumers = self._consumers()
        return 0 if consumers is None else self._read_ahead(consumers)

    def _read_ahead(self, consumers: ConsumerSummary) -> int:
        is_contested = self._has_competing_links or consumers.attached_ever != self._seen_attach_count
        if not (self._excess_ack_rate and consumers.settled) or (self._was_last_federated and is_contested):
            return 0
        settings = consumers.settings
        limits = (
            settings.length_max,
            settings.bytes_max // self._largest_body_bytes,
            settings.ttl_ms * self._excess_ack_rate // READ_AHEAD_MS,
        )
        return min([self._excess_ack_rate, *[limit // QUEUE_LIMIT_DIVISOR for limit in limits if limit >= 0]])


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
