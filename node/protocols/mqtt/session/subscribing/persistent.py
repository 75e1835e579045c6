"""The subscriptions of a persistent session: its filters are in the metadata, and lead to its queue.

Filters count only once the home shard has attached the queue to the session, and SUBACK waits for that. A session's
first connection declares the queue and its filters in one command. If it loses the session before the attach, that
command may arrive at any later time, even after an UNSUBSCRIBE. Later connections delete such a queue.
"""

from collections.abc import Generator, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

from cluster.interfaces import RepairPending
from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection, SessionOpened, StaleIds
from node.broker.metadata import changes
from node.broker.metadata.mqtt import changes as mqtt_changes
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.mqtt import commands as mqtt_commands
from node.broker.topics.subscriptions import Subscription, session_queue_name
from node.errors import AmqpError, ResourceLocked
from node.protocols.mqtt.records import pack_records
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.delivery.session_consumer import SessionConsumer
from node.protocols.mqtt.session.delivery.stale_ids import StaleIdRelease
from node.protocols.mqtt.session.permissions import queue_error, read_error, refusal_of
from node.protocols.mqtt.session.refusal import Refusal, taken_over
from node.protocols.mqtt.session.retained import RetainedScan
from node.protocols.mqtt.session.subscribing.subscriptions import RequestedFilters, Subscriptions, is_shared
from node.protocols.mqtt.wire.reasons import Reason
from node.session.flow_control import charges
from node.session.pending_requests import Script, Signal, Task

QUEUE_DELETED_TEXT: Final = "the queue of the session is deleted"


class PersistentSubscriptions(Subscriptions):
    """The session's queue is declared when it is first needed."""

    __slots__ = (
        "_consumer",
        "_may_hold_old_retained",
        "_qos_pinned_below_id",
        "_stale_ids",
        "no_local_queue_uid",
        "queue_uid",
    )

    def __init__(self, outbound: Outbound) -> None:
        super().__init__(outbound)
        self.queue_uid = self.no_local_queue_uid = 0
        self._consumer: SessionConsumer | None = None
        self._may_hold_old_retained = False  # in its queue, of filters that it has no more
        self._qos_pinned_below_id = 1  # the delivery id up to which this connection has pinned the QoS
        self._stale_ids: StaleIds | None = None

    @property
    def first_unsent(self) -> int:  # type: ignore[override]  # nobody writes it
        return self._consumer.first_unsent if self._consumer is not None else 0

    def resume(self, opened: SessionOpened) -> Script:
        """Take over the queue and the filters. The metadata is current."""
        self._stale_ids = opened.stale_ids
        session, metadata = self.session, self.session.node.metadata
        record = metadata.topology.queue(session.vhost, session_queue_name(session.client_id))
        queue = metadata.subscribers.queue(record.uid) if record is not None else None
        if record is not None and queue is not None and queue.session == session.uid:
            # After a rollback, the shard may only have lost the attach.
            if not (opened.queue_uid or opened.stale_ids) and (yield from self._delete_stale_queue(record)):
                return
            filters = dict(queue.filters)
            if error := (yield from session.decided(partial(queue_error, session, record.name, "read"))):
                raise refusal_of(session, error)
            errors = yield from session.decided(
                lambda: {each: error for each in filters if (error := read_error(session, each))}
            )
            if errors and (refusal := refusal_of(session, next(iter(errors.values())))).is_temporary:
                raise refusal  # the filters must stay
            self.filters, self._may_hold_old_retained = filters, True
            for topic_filter in self.filters:
                self._count(topic_filter, 1)
            yield from self._attach(session.script, record)
            assert self._consumer is not None, "it is attached"
            if not session.service.options.queues_qos0:
                self._consumer.qos0_cutoff_index = session.node.applied_index(session.home)
            self._consumer.removed_qos = opened.removed_qos
            if opened.pinned_qos:
                self._consumer.pinned_qos = dict(opened.pinned_qos)
            self._adopt_filters(self.filters)
            yield from self._drop_forbidden_filters(errors)
        elif opened.queue_uid:
            # The home shard ends the session with its queue, and the client's next attempt starts anew.
            session.node.submit(
                session.home, commands.delete_queue(0, opened.queue_uid, if_unused=False, if_empty=False)
            )
            raise Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED_TEXT)

    def _drop_forbidden_filters(self, errors: Mapping[str, str]) -> Script:
        """Unsubscribe from what the user may no longer read. Else a permission would last as long as the session."""
        for topic_filter in errors:
            del self.filters[topic_filter]
            self._count(topic_filter, -1)
        if errors:
            self.session.log(f"its session loses {len(errors)} of its filters: {next(iter(errors.values()))}")
            yield from self._remove(list(errors))

    def rejoin_shares(self) -> Script:
        if self._share_count:
            for share in list(filter(is_shared, self.filters)):
                yield from self.shares.subscribe(share, self.filters[share])
            self.begin()

    def declare_queue(self) -> Script:
        if not self.queue_uid:
            record = yield from self._commit({}, ())
            if (yield from self._delete_stale_queue(record)):
                record = yield from self._commit({}, ())
            yield from self._attach(self.session.script, record)

    def _delete_stale_queue(self, record: QueueRecord) -> Generator[None, Any, bool]:
        """For a queue that no earlier connection has attached. Returns whether it had filters, and so is deleted."""
        session = self.session
        queue = session.node.metadata.subscribers.queue(record.uid)
        if queue is None or not queue.filters or queue.generation > session.generation:
            return False
        yield from session.script.ask(METADATA_GROUP, changes.delete_queue, record.uid)
        return True

    def _charge_of(self, filters: Sequence[str]) -> charges.Charge:
        return charges.PERSISTENT_FILTER.times(len(filters), sum(map(len, filters)))

    def _add(self, added: Mapping[str, Subscription], retained: RequestedFilters) -> Script:
        if not added:
            return
        session = self.session
        if not self.queue_uid and session.generation == session.uid:
            yield from self._add_with_queue(added, retained)
            return
        yield from self.declare_queue()
        assert self._consumer is not None, "it is attached"
        self._consumer.is_held = True
        known = session.node.metadata.subscribers.queue(self.queue_uid)
        is_new = known is None or any(known.filters.get(key) != value for key, value in added.items())
        if is_new:
            yield from self._pin_qos(self._consumer, self._consumer.removed_qos)
        # An UNSUBSCRIBE of an earlier connection may be on its way, until a write of this one makes it void.
        is_written = is_new or (known is not None and known.generation != session.generation)
        if is_written:
            yield from self._commit(added, ())
        self._adopt_filters(added)
        if not is_written:  # the reply to a write has waited for the peers
            yield from session.service.interest.await_metadata(session.script)
        if retained:
            yield from self._copy_retained(RetainedScan(session.service, session.vhost, retained))

    def _add_with_queue(self, added: Mapping[str, Subscription], retained: RequestedFilters) -> Script:
        """The reply is held until all nodes route by the filters. Then the attach and the read share a round."""
        session, attached = self.session, Signal()
        record = yield from self._commit(added, ())
        attaching = session.requests.run(self._attach_in_background, record, attached, session=session)
        if session.has_crashed:
            return
        known = session.node.metadata.subscribers.queue(record.uid)
        if known is not None and known.filters == self.filters:
            added = self.filters = dict(known.filters)  # so the node has each text once
        self._adopt_filters(added)
        if retained:
            yield from self._copy_retained(RetainedScan(session.service, session.vhost, retained))
        if attaching.is_busy:
            yield from session.script.wait(attached)

    def _attach_in_background(self, task: Task, record: QueueRecord, attached: Signal) -> Script:
        try:
            yield from self._attach(task, record)
        except Refusal as refusal:
            self.session.fail(refusal)
        else:
            attached.fire()

    def _remove(self, removed: Sequence[str]) -> Script:
        consumer = self._consumer
        assert consumer is not None, "there was a filter"
        self._may_hold_old_retained = consumer.is_held = True
        levels = [found.qos for each in removed if (found := consumer.subscription_of(each)) is not None]
        yield from self._pin_qos(consumer, max([consumer.removed_qos, *levels]))
        yield from self._commit({}, removed)
        yield from self.session.service.interest.await_metadata(self.session.script)
        for topic_filter in removed:
            consumer.unsubscribe(topic_filter)

    def _void_late(self, removed: Sequence[str]) -> Script:
        """A node that was given up may have one on its way, or it may have arrived since this connection resumed.

        Not so without a queue: then the filters of earlier connections are void.
        """
        session = self.session
        known = session.node.metadata.subscribers.queue(self.queue_uid)
        if known is not None and (known.generation != session.generation or known.filters.keys() & removed):
            yield from self._commit({}, removed)
            yield from session.service.interest.await_metadata(session.script)

    def _pin_qos(self, consumer: SessionConsumer, removed_qos: int) -> Script:
        """Commit what later connections cannot tell from the changed filters. The consumer is held."""
        session = self.session
        if consumer.first_unsent <= self._qos_pinned_below_id and removed_qos == consumer.removed_qos:
            return
        if consumer.first_new_id > self._qos_pinned_below_id:  # the inherited deliveries may be on their way
            yield from session.script.ask(session.home, commands.sync_point)
        while True:
            try:
                consumer.pin_in_flight_qos()
                break
            except RepairPending:
                if session.ended:
                    raise taken_over() from None
            # Messages of another node must be read when they arrive: the cache may be full.
            yield from session.script.wait(session.requests.readable)
        reply = yield from session.script.ask(
            session.home, mqtt_commands.pin_qos, session.id, session.uid, consumer.pinned_qos, removed_qos
        )
        if reply is Rejection.TAKEN_OVER:
            raise taken_over()
        self._qos_pinned_below_id, consumer.removed_qos = consumer.first_unsent, removed_qos

    def _adopt_filters(self, filters: Mapping[str, Subscription]) -> None:
        assert self._consumer is not None, "it is attached first"
        for topic_filter, subscription in filters.items():
            if is_shared(topic_filter):
                self._consumer.add_share(topic_filter, subscription)
            else:
                self._consumer.filters.add(topic_filter, subscription)
            if subscription.no_local:
                self.no_local_queue_uid = self.queue_uid

    def _commit(
        self, added: Mapping[str, Subscription], removed: Sequence[str]
    ) -> Generator[None, Any, QueueRecord]:
        session, metadata = self.session, self.session.node.metadata
        other = metadata.topology.queue(session.vhost, session_queue_name(session.client_id))
        is_foreign = other is not None and metadata.subscribers.queue(other.uid) is None
        if other is not None and is_foreign:  # the command would delete that queue
            error = yield from session.decided(partial(queue_error, session, other.name, "configure"))
            if error:
                raise refusal_of(session, error)
        record = yield from session.context.batcher.ask(
            session.script,
            METADATA_GROUP,
            mqtt_changes.subscribe,
            session.vhost,
            session.client_id,
            session.uid,
            generation=session.generation,
            group=session.home,
            arguments=session.service.queue_arguments,
            added=added,
            removed=removed,
        )
        if isinstance(record, AmqpError):
            raise (
                taken_over()
                if isinstance(record, ResourceLocked)
                else Refusal(Reason.QUOTA_EXCEEDED, record.text)
            )
        assert isinstance(record, QueueRecord), record
        if self.queue_uid not in (0, record.uid):
            raise Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED_TEXT)
        return record

    def _attach(self, script: Task, record: QueueRecord) -> Script:
        session = self.session
        self.queue_uid = record.uid
        consumer = self._consumer = SessionConsumer(self.outbound, record, self._on_cancel)
        if self._stale_ids is not None:
            consumer.stale_ids = StaleIdRelease(self.outbound, self._stale_ids)
        session.context.queue_creator.ensure(record, is_deferred=True)
        reply = yield from session.context.batcher.ask(
            script, session.home, mqtt_commands.attach_session, session.id, session.uid, record.uid, consumer.id,
            window=consumer.limits.capped_window,
        )  # fmt: skip
        if reply is Rejection.EXCLUSIVE_USE:
            raise Refusal(Reason.SERVER_BUSY, f"queue '{record.name}' has an exclusive consumer: cancel it")
        if isinstance(reply, Rejection):
            raise (
                taken_over()
                if reply is Rejection.TAKEN_OVER
                else Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED_TEXT)
            )
        consumer.first_new_id = reply

    def _on_cancel(self, _consumer: QueueConsumer) -> None:
        self.session.leave(Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED_TEXT))

    def _copy_retained(self, scan: RetainedScan) -> Script:
        """Put the retained messages into the queue, page by page. After SUBACK, no failover loses them."""
        session = self.session
        assert self._consumer is not None, "there is a filter"
        if self._may_hold_old_retained:
            yield from session.context.batcher.ask(session.script, session.home, commands.sync_point)
        read_after = session.node.applied_index(session.home)
        while not scan.is_done:
            # During an alarm, the client must take one page before the next is stored.
            while self._consumer.copies and session.context.pressure.has_alarm(session):
                if session.ended:
                    return
                yield from self._await_retained_copies(self._consumer)
            self._consumer.is_held = True  # a live value must not pass before its copy is expected
            packed, count = list[bytes](), 0
            page = yield from scan.read_page(session.script, live_group=session.home)
            for header, payloads, options in page:
                if not self.outbound.readable.allows(header.topic):
                    continue
                assert isinstance(options.identifier, int), "of one subscription"
                copy = header._replace(qos=min(header.qos, options.qos), scan_id=options.identifier)
                packed.append(pack_records(copy, payloads))
                count += len(payloads)
            if count:
                self._consumer.expect_retained_copies(count, read_after)
                targets = commands.pack_targets([self.queue_uid])
                yield from session.context.batcher.ask(
                    session.script, session.home, commands.enqueue, targets, count, packed
                )

    def _await_retained_copies(self, consumer: SessionConsumer) -> Script:
        session = self.session
        self.begin()
        if consumer.copies and not session.ended:
            session.changed = session.changed or Signal()
            session.context.gate.notify_blocked(session, "an alarm")
            yield from session.script.wait(session.changed)
            yield from session.script.wait(session.service.next_turn)  # not in the middle of a delivery

    def consumers(self) -> Iterator[QueueConsumer]:
        if self._consumer is not None:
            yield self._consumer
        if self._shares is not None:
            yield from super().consumers()

    def close(self) -> None:
        if self._consumer is not None:
            self._consumer.end()
            self._consumer = None  # it refers to this object
        super().close()
