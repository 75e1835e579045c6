"""The broker's side of one channel: a stream of a client's requests, which take effect in their order.

While a channel waits for an answer, other channels go on. A channel is the `Publisher` of its messages, and the
`DeliveryWriter` of its consumers. A protocol translates its requests into scripts, and its subclass writes the frames.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from hashlib import blake2s
from typing import Any, Final

from cluster.token_bucket import TokenBucket
from cluster.types import METADATA_GROUP
from node.broker.attempts import REPLAYED
from node.broker.effects import Slice
from node.broker.exchanges.federation_upstream import PURPOSE_ARGUMENT
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.errors import AmqpError, HardError, InternalError, NotFound
from node.message import codec
from node.message.channel_events import (
    ACKED,
    ChannelClosed,
    ChannelClosing,
    ChannelEvent,
    ChannelHandle,
    Publish,
    Request,
    Settle,
)
from node.message.content_header import DEDUP_ID_HEADER
from node.message.identity import PLACE_BYTES, with_stamps
from node.message.published_run import PublishedRun
from node.message.republish import SHOVEL_QUEUE_NAME
from node.session.access.access_control import consume_error
from node.session.access.readers import ReadPermission
from node.session.access.remote_checks import decided, is_decided
from node.session.channels.events import consumer_deleted
from node.session.channels.holder import Holder, ReplyConsumer
from node.session.channels.settle import ack, resume_deliveries, submit
from node.session.channels.transaction import Transaction
from node.session.clients.client import ClientSession
from node.session.clients.client_events import firehose_client
from node.session.clients.sequencer import Sequencer
from node.session.delivery.client_credit import ClientCredit
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.getter import Getter
from node.session.delivery.link_consumer import ForeignLinkConsumer, LinkConsumer, with_origin_header
from node.session.delivery.progress import SENT_MS
from node.session.delivery.shared_prefetch import SharedPrefetch
from node.session.delivery.shared_slices import SharedRecords
from node.session.delivery.stream_reader import with_offsets
from node.session.flow_control import charges
from node.session.flow_control.accounting import charged_bytes
from node.session.monitoring.counters import Traffic
from node.session.pending_requests import Script, Signal, Task
from node.session.publishing.fanout_window import FanoutWindow, await_queues
from node.session.publishing.named import NamedPublisher
from node.session.publishing.numbering import Numbering
from node.session.publishing.outcomes import Outcomes
from node.session.publishing.publish import FanoutPaused, publish
from node.session.publishing.publisher import fanout_window_of
from node.session.publishing.uncached import first_group_of, prefetch_permissions
from node.session.topology import direct_reply
from node.session.topology.lookup import auto_delete_record, finish_auto_delete

SPARE_HOLDERS_MIN: Final = 16
"""Holders of ended consumers are dropped together, because that takes a look at each delivery and waiting event."""


@dataclass(slots=True, frozen=True)
class _Call:
    """The method of a `Request` that no protocol has made. `start` does some work, or returns its script."""

    start: Callable[[], Script | None]


class ClientChannel(Sequencer[ChannelEvent]):
    """Executes the events of one channel.

    Args:
        wire: the same channel in the protocol core.
        start: gets this channel and the method of a `Request`, and executes it: at once, or by `run`.
        on_end: gets this channel when it has ended, and calls `free`.
    """

    __slots__ = (
        "_confirmed",
        "_deferred_bytes",
        "_holder_eviction_threshold",
        "_is_leaving",
        "_on_end",
        "_start",
        "attaching_consumer",
        "consumers",
        "fanout_window",
        "free_rate",
        "getters",
        "groups",
        "holders",
        "id",
        "in_flight",
        "is_silenced",
        "last_get_access_check",
        "last_link_consumer",
        "limit",
        "method",
        "numbering",
        "outcomes",
        "prefetch",
        "reply_consumer",
        "traffic",
        "transaction",
        "wire",
    )  # fmt: skip

    def __init__(
        self,
        session: ClientSession,
        wire: ChannelHandle,
        start: Callable[[Any, Any], None],
        on_end: Callable[[ClientChannel], None],
    ) -> None:
        super().__init__(session)
        self._start = start
        self._on_end = on_end
        self.wire = wire
        self.id = session.node.next_id()
        self.traffic = Traffic(session.node.now_ms())
        self.is_silenced = False  # True: the client gets no more answers on this channel
        self.prefetch = 0  # of each consumer that starts from now on
        self.limit: SharedPrefetch | ClientCredit | None = None
        self.transaction: Transaction | None = None
        # The key of a link, and its newest consumer.
        self.last_link_consumer: tuple[int, LinkConsumer] | None = None
        self.numbering: Numbering | NamedPublisher | None = None
        self.outcomes: Outcomes | None = None
        self.reply_consumer: ReplyConsumer | None = None
        self.consumers: dict[str, ClientConsumer] = {}
        # A new consumer whose group has not answered yet.
        self.attaching_consumer: ClientConsumer | None = None
        self.holders: dict[int, Holder] = {}  # by the id of the consumer or getter that holds messages
        self._holder_eviction_threshold = SPARE_HOLDERS_MIN
        self.getters: dict[int, Getter] = {}  # by the uid of the queue
        self.last_get_access_check: object = (
            None  # the queue and the state of the permissions that the last get has checked
        )
        self.groups: dict[int, None] = {}  # the groups that hold state for this channel
        self.in_flight = 0  # outstanding replies of groups, to publishes or to the close
        self._confirmed: Signal | None = None
        self.free_rate: TokenBucket | None = None
        self._deferred_bytes = 0  # bytes of the burst that waits for the topology
        self.fanout_window: FanoutWindow | None = None
        self._is_leaving = False  # True: the channel ends when nothing is in flight
        self.method: Any = None  # of the running `Request`; None: a publish

    # What the subclass of a protocol does

    @abstractmethod
    def _subject(self) -> str:
        """The queue, exchange or consumer of the running request, as error texts name it."""

    @property
    def header_bytes_max(self) -> int:
        """The largest content header that the client takes. 0: any."""
        return 0

    @property
    def held_since_ms(self) -> int | None:
        """When its oldest unsettled delivery was sent."""
        batches = [holder.progress.batches for holder in self.holders.values()]
        return min([each[0][SENT_MS] for each in batches if each], default=None)

    def write_records(self, data: bytes, offset: int, piece: Slice, head: bytes, holder: int) -> None:
        """Send the messages of a slice, and call `count_output`. Only a channel with consumers needs it.

        `Settle` names `holder`; 0: none will follow.
        """
        raise NotImplementedError

    def write_packed(self, consumer: ClientConsumer, count: int, packed: bytes) -> None:
        """See `DeliveryWriter`. Only a protocol with consumers that use no acks needs it."""
        raise NotImplementedError

    def write_numbers(self, consumer: LinkConsumer, piece: Slice) -> None:
        """Tell a link the numbers of the next messages. Only a protocol that serves links needs it."""
        raise NotImplementedError

    def send_returned(self, count: int, packed: bytes) -> None:
        """Send messages back that no queue takes. Only a protocol with mandatory messages needs it."""
        raise NotImplementedError

    def _end_forbidden(self, consumer: ClientConsumer, error: AmqpError) -> None:  # noqa: ARG002 - for overrides
        """Tell the client that it may no longer read what a consumer delivers."""
        self.fail(error)

    # The end

    def lose(self) -> None:
        """The client is gone: execute its earlier requests without replies, and then free everything."""
        if self.is_silenced:
            return
        self.silence()
        if self._is_leaving:
            self.end()
            return
        self.handle(ChannelClosed(self.wire))

    def fail(self, error: AmqpError) -> None:
        """Close the channel with an error, and free all that it holds. A hard error closes the connection."""
        error.drop_traceback()
        if isinstance(error, HardError):
            self.session.fail(error)
            return
        if not self.is_silenced:
            self.session.touch()
            self.wire.fail(error)
        self.end()

    def silence(self) -> None:
        """Send the client nothing more on this channel, and take no more events from it."""
        self.is_silenced = True
        self.wire.session = None  # otherwise both objects keep each other in memory for a while
        for consumer in self.consumers.values():
            consumer.suspend()

    def end(self) -> None:
        """Free everything: waiting events, pending requests, consumers, and what the groups hold for this session."""
        self.silence()
        self._drop_script()
        for event in self._waiting:
            burst_bytes = charged_bytes(event.runs) if type(event) is Publish else 0
            self.session.release(self._waiting_bytes(event) + burst_bytes)
        self._waiting = ()
        self.session.release(self._deferred_bytes)
        self._deferred_bytes, self.numbering, self.outcomes = 0, None, None
        if self.transaction is not None:
            self.transaction.clear()
            self.transaction = None
        self._on_end(self)

    def free(self, *, is_awaited: bool) -> None:
        """Release what the channel holds, here and in the groups. If `is_awaited`, their replies count as in flight."""
        session = self.session
        if isinstance(self.limit, ClientCredit):
            session.context.timers.drop(self.limit)
        self.limit = None
        session.context.closes.work += 1 + len(self.consumers)
        leaving: dict[int, list[bytes]] = {}  # by group
        for consumer in self.consumers.values():
            consumer.end()
            self._release_consumer(consumer)
            leaving.setdefault(consumer.group, []).extend(consumer.leaving())
        self.consumers.clear()
        session.context.memory.release(session, charges.GETTER.times(len(self.getters)))
        # These come last, because a request that has no answer yet may get messages that the consumers give back.
        for receiver in (*self.getters.values(), self.attaching_consumer):
            if receiver is not None:
                leaving.setdefault(receiver.group, []).extend(receiver.leaving())
        self.attaching_consumer = None  # otherwise both objects keep each other in memory
        groups, self.groups = self.groups, {}
        session.context.moves.diversions.sessions.pop(self.id, None)
        for placeholder_group in [group for group in leaving if group < 0]:
            session.context.consumers.submit_settlements(placeholder_group)
            session.node.submit(placeholder_group, tuple(leaving[placeholder_group]))
        for group in groups:
            session.context.consumers.submit_settlements(group)
            if is_awaited:
                session.requests.run(self._await_close, group, leaving.get(group, []), session=session)
            else:
                self._submit_close(group, leaving.get(group, []), 0)

    def _await_close(self, task: Task, group: int, leaving: list[bytes]) -> Script:
        self.in_flight += 1
        self._submit_close(group, leaving, task.request(group))
        yield
        self.answer_received()

    def _submit_close(self, group: int, leaving: list[bytes], request_id: int) -> None:
        close = commands.close_session(request_id, self.id)
        self.session.context.moves.diversions.submit_close((self.id,), group, close, tuple(leaving))

    def evict_holders(self) -> None:
        """Drop the holders of ended consumers and getters that have no unsettled delivery.

        A delivery counts until its settlement is executed, so it does not matter where an ack waits meanwhile.
        """
        if len(self.holders) <= self._holder_eviction_threshold:
            return
        active = {each.id for each in self.consumers.values()} | {each.id for each in self.getters.values()}
        self.holders = {
            number: holder
            for number, holder in self.holders.items()
            if number in active or holder.progress.batches
        }
        self._holder_eviction_threshold = 2 * len(self.holders) + SPARE_HOLDERS_MIN

    def return_read_ahead(self) -> None:
        """Requeue what the getters have read ahead, because the next request may query the message count."""
        for getter in self.getters.values():
            getter.return_read_ahead()

    # As a publisher

    @property
    def channel_number(self) -> int:
        return self.wire.number

    @property
    def reply_to(self) -> str:
        """The address for direct replies to this channel. "": the channel has no consumer for them."""
        return self.reply_consumer.address if self.reply_consumer is not None else ""

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        session, count = self.session, 0
        for first, last in ranges:
            count += last - first + 1
        self.traffic.confirm += count
        session.traffic.confirm += count
        if not self.is_silenced:
            self.wire.confirm(ranges, ok=ok)
            session.context.dirty[session.conn] = session

    def return_unroutable(self, count: int, packed: bytes) -> None:
        """In a transaction, the messages wait for its commit."""
        if self.transaction is not None:
            self.transaction.add_returned(count, packed)
        else:
            self.send_returned(count, packed)

    def answer_received(self) -> None:
        self.in_flight -= 1
        if self._confirmed is not None and not self.in_flight:
            self._confirmed.fire()

    def await_confirms(self, task: Task) -> Script:
        """Wait until nothing is in flight."""
        if self.in_flight:
            self._confirmed = self._confirmed or Signal()
            yield from task.wait(self._confirmed)

    # As a writer

    def write(self, consumer: ClientConsumer, piece: Slice) -> None:
        try:
            data, offset = self.session.context.locator.locate(consumer.group, piece)
        except InternalError as error:
            self.fail_to_write(piece, error)
            return
        count, holder = piece.count, self.holders[consumer.id]
        if not consumer.reads_chunks and codec.has_header(data, offset, count, DEDUP_ID_HEADER):
            data, offset = self.stamp(holder, (piece,), data, offset)
        if consumer.needs_each_slice:
            data, offset = self._add_consumer_headers(consumer, piece, data, offset)
        self.write_records(data, offset, piece, consumer.head, 0 if consumer.no_ack else consumer.id)
        if self.session.vhost in self.session.context.firehose.vhosts:
            self.copy_to_firehose(holder.queue, data, offset, piece)
        counters = holder.traffic
        if holder.options.no_ack:
            for traffic in counters:
                traffic.deliver_no_ack += count
        else:
            for traffic in counters:
                traffic.deliver += count
        if piece.redelivery:
            for traffic in counters:
                traffic.redeliver += count

    def write_shared(self, consumer: ClientConsumer, piece: Slice, records: SharedRecords) -> bool:
        if self.session.vhost in self.session.context.firehose.vhosts:
            return False
        holder = self.holders[consumer.id]
        data = self.stamp(holder, records.slices, records.data, 0)[0] if records.has_ids else records.data
        self.write_records(data, 0, piece, consumer.head, 0 if consumer.no_ack else consumer.id)
        for traffic in holder.traffic:
            if holder.options.no_ack:
                traffic.deliver_no_ack += records.count
            else:
                traffic.deliver += records.count
            if piece.redelivery:
                traffic.redeliver += records.count
        return True

    def stamp(self, holder: Holder, slices: Sequence[Slice], data: bytes, offset: int) -> tuple[bytes, int]:
        """The records of these slices, some of which have an x-dedup-id, as they are delivered."""
        places = places_of(self.session, holder, slices)
        return (with_stamps(data, offset, places, self.header_bytes_max), 0) if places else (data, offset)

    def _add_consumer_headers(
        self, consumer: ClientConsumer, piece: Slice, data: bytes, offset: int
    ) -> tuple[bytes, int]:
        """Add what links and readers of streams get with their messages."""
        if type(consumer) is LinkConsumer:
            self.write_numbers(consumer, piece)
        elif type(consumer) is ForeignLinkConsumer:
            cluster_id = self.session.context.options.cluster_id
            return with_origin_header(data, offset, piece, cluster_id, self.header_bytes_max), 0
        elif consumer.reads_stream and not consumer.reads_chunks:
            return with_offsets(data, offset, piece, self.header_bytes_max), 0
        return data, offset

    def copy_to_firehose(self, queue: str, data: bytes, offset: int, piece: Slice) -> None:
        """Show the messages of a slice to the firehose."""
        client, packed = (
            firehose_client(self.session, self.wire.number),
            data[offset : codec.skip(data, offset, piece.count)],
        )
        self.session.context.firehose.delivered(client, queue, packed, is_redelivered=bool(piece.redelivery))

    def fail_to_write(self, piece: Slice, error: InternalError) -> None:
        error.add_note(f"channel {self.wire.number} was to get {piece}")
        self.session.fail(error)

    def count_output(self, size_bytes: int) -> None:
        """Charge deliveries that were just written to the budgets of this turn."""
        session = self.session
        session.budget_bytes -= size_bytes
        session.context.output_budget.turn_output_bytes += size_bytes
        session.context.dirty[session.conn] = session

    def cancelled(self, consumer: ClientConsumer) -> None:
        self.remove_consumer(consumer)
        consumer.read_ahead.keep(0)

    def read_permissions(self) -> Iterator[ReadPermission]:
        for consumer in self.consumers.values():
            holder = self.holders[consumer.id]
            if holder.queue != direct_reply.QUEUE and consumer.writer is not None:
                check = partial(consume_error, self.session, holder.queue, holder.options.bound)
                yield ReadPermission(check, partial(self._revoke, consumer), consumer)

    def _revoke(self, consumer: ClientConsumer, error: AmqpError) -> None:
        if self.consumers.get(consumer.tag) is consumer and not self.is_silenced:
            self._end_forbidden(consumer, error)

    def remove_consumer(self, consumer: ClientConsumer) -> None:
        consumer.end()
        if self.consumers.get(consumer.tag) is consumer:
            del self.consumers[consumer.tag]
            self._release_consumer(consumer)
            if self.reply_consumer is not None and self.reply_consumer.tag == consumer.tag:
                self.reply_consumer = None

    def _release_consumer(self, consumer: ClientConsumer) -> None:
        session, holder = self.session, self.holders[consumer.id]
        is_for_replies = self.reply_consumer is not None and self.reply_consumer.tag == consumer.tag
        session.context.memory.release(
            session, charges.of_consumer(holder.options.arguments, has_own_queue=is_for_replies)
        )
        consumer_deleted(session, self.id, consumer, holder)

    # As a `HoldingSession`

    def join(self, group: int) -> None:
        self.groups[group] = None
        self.session.context.moves.diversions.sessions[self.id] = self

    def holders_of(self, uid: int) -> dict[int, ClientConsumer | None]:
        by_id = self.session.context.consumers.by_id
        found = {number: by_id.get(number) for number, holder in self.holders.items() if holder.uid == uid}
        if self.attaching_consumer is not None and self.attaching_consumer.uid == uid:
            found[self.attaching_consumer.id] = self.attaching_consumer
        return found

    def redirect(self, uid: int, group: int) -> None:
        if (getter := self.getters.get(uid)) is not None:
            if getter.id in self.session.context.consumers.getters:
                getter.return_read_ahead()
            getter.group, getter.has_moved = group, True
        for number, holder in self.holders.items():
            if holder.uid == uid:
                self.holders[number] = holder._replace(group=group)

    # Events

    def call_in_order(self, start: Callable[[], Script | None]) -> None:
        """Call a function when all earlier events are done. Later ones wait for the script that it returns."""
        self.handle(Request(self.wire, _Call(start)))

    def settle(self, event: Settle) -> None:
        """Submit a settlement, or buffer it if the channel is transactional."""
        if self.transaction is not None:
            self.transaction.add_settled(self, event)
        elif event.outcome is ACKED:
            ack(self, event.deliveries)
        else:
            submit(self, event.deliveries, event.outcome, event.due_ms)
            resume_deliveries(self, event.deliveries)

    def expired(self) -> None:
        """Close the channel with 404, because the running request got no answer in time."""
        self.fail(NotFound(f"failed to perform operation on {self._subject()} due to timeout"))

    def _dispatch(self, event: ChannelEvent) -> None:
        kind = type(event)
        try:
            self.method = None
            if kind is Publish:
                # mypy cannot see that `kind` decides the type. isinstance would be slower here.
                runs, first_seq = event.runs, event.first_seq  # type: ignore[union-attr]
                done, is_paused = 0, False
                try:
                    if self.session.opening is None:
                        done = publish(self, runs, first_seq, self.numbering, self.outcomes)
                except FanoutPaused as pause:
                    done, is_paused = pause.done, True
                if done < len(runs):
                    self.run(self._publish_when_current(runs, done, first_seq, is_paused=is_paused))
            elif kind is Settle:
                self.settle(event)  # type: ignore[arg-type]
            elif kind is Request:
                self.method = event.method  # type: ignore[union-attr]
                if type(self.method) is not _Call:
                    self._start(self, self.method)
                elif (script := self.method.start()) is not None:
                    self.run(script)
            elif kind is ChannelClosing:
                self._leave(event.error)  # type: ignore[union-attr]
            else:
                self.end()
            if self.transaction is not None:
                self.transaction.check()
        except AmqpError as error:
            self.fail(error)

    def _publish_when_current(
        self, runs: list[PublishedRun], done: int, first_seq: int, *, is_paused: bool = False
    ) -> Script:
        """Publish all but the first `done` runs of a burst, after a read barrier on the metadata and any move.

        Where a server decides the permissions, its answers come first. A fanout that `is_paused` needs only room.
        """
        session, is_current, has_awaited_handover = self.session, False, False
        while done < len(runs):
            if first_seq:
                first_seq += sum([count for _, count, _ in runs[:done]])
            runs = runs[done:]
            self._deferred_bytes = charged_bytes(runs)
            if is_paused:
                yield from fanout_window_of(self).wait(self, session)
            elif session.opening is not None and not has_awaited_handover:
                has_awaited_handover = True
                yield from session.opening.await_handover(self, first_group_of(self, runs[0]))
            elif session.grant is None or is_decided(
                session, partial(prefetch_permissions, session, runs[:1])
            ):
                # There is no deadline: a slow cluster is no reason to drop or to return a message.
                if is_current:
                    yield from await_queues(self, session)
                else:
                    session.node.barrier(self.request(METADATA_GROUP, has_deadline=False))
                    yield
                is_current = True
            else:
                yield from decided(self, session, partial(prefetch_permissions, session, runs))
            self._deferred_bytes = 0
            try:
                done = publish(self, runs, first_seq, self.numbering, self.outcomes, is_current=is_current)
                is_paused = False
            except FanoutPaused as pause:
                done, is_paused = pause.done, True

    def _leave(self, error: AmqpError | None) -> None:
        """End the channel, now that all requests of the client are answered."""
        if self.is_silenced:
            self.end()
        elif error is None:
            self.run(self._finish_when_done())
        else:
            self._finish()

    def _finish_when_done(self) -> Script:
        """End the channel once its publishes and requeues are applied: after the answer, they are in their queues."""
        session, uids = self.session, dict.fromkeys([consumer.uid for consumer in self.consumers.values()])
        self.free(is_awaited=True)
        for uid in uids:
            if (record := auto_delete_record(session, uid)) is not None:
                session.requests.run(self._await_auto_delete, record, session=session)
        yield from self._await_in_flight()
        self._finish()

    def _await_auto_delete(self, task: Task, record: QueueRecord) -> Script:
        self.in_flight += 1
        yield from finish_auto_delete(task, self.session, record)
        self.answer_received()

    def _await_in_flight(self) -> Script:
        """The channel must end next."""
        self._is_leaving = True
        return self.await_confirms(self)

    def _finish(self) -> None:
        self.wire.finish()
        self.session.touch()
        self.end()


def places_of(session: ClientSession, holder: Holder, slices: Iterable[Slice]) -> list[int]:
    """Stamps the deliveries of messages that have an x-dedup-id; see node/message/identity.py.

    A stamp names a message in one queue. So each redelivery has the same one, and a consumer that passes a message on,
    dies and passes it on again has made a resend. A replay and each read of a stream repeat it on purpose, and get new
    ones.

    A number for each message, which no other message has in any cluster. Empty: they get no stamps.
    """
    queue = session.node.metadata.topology.queue(session.vhost, holder.queue)
    if queue is not None and _carries_publish_on(holder, queue):
        return []
    is_stream = queue is None or queue.type == "stream"
    places: list[int] = []
    for piece in slices:
        if is_stream or (piece.redelivery and piece.redelivery.attempts & REPLAYED):
            seed = session.node.random_bytes(PLACE_BYTES)
        else:
            cluster_id = session.context.options.cluster_id.encode(errors="replace")
            name = b"%b %d %d %d %d" % (
                cluster_id,
                holder.group,
                holder.uid,
                piece.index,
                piece.command_offset,
            )
            seed = blake2s(name, digest_size=PLACE_BYTES).digest()
        first = int.from_bytes(seed) + piece.first_record
        places += range(first, first + piece.count)
    return places


def _carries_publish_on(holder: Holder, queue: QueueRecord) -> bool:
    """Whether it is a link that reads an exchange through this queue, as a federated exchange or a shovel does.

    Such a link extends the route of a publish. Without a new stamp, a message that reaches a queue by several paths is
    stored once, and a ring of links comes to rest. A dead letter has got its own stamp on its way to the exchange.
    """
    if holder.options.link and PURPOSE_ARGUMENT in queue.arguments:
        return True
    may_be_link = bool(holder.options.link) or queue.type == "stream"  # a reader of a stream names no link
    return may_be_link and SHOVEL_QUEUE_NAME.fullmatch(queue.name) is not None
