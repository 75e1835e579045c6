"""SUBSCRIBE and UNSUBSCRIBE.

The filters of a clean session are in the memory of its node. Those of a kept session are in the metadata, and lead to
its queue. In both cases SUBACK waits until the other nodes route by them.
"""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from cluster.types import METADATA_GROUP
from node.broker.effects import Rejection
from node.broker.metadata import changes
from node.broker.metadata.records import QueueRecord
from node.broker.metadata.subscriptions import Subscription, session_queue_name
from node.broker.queues import commands
from node.broker.queues.commands import mqtt as mqtt_commands
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import SHARE_PREFIX, has_wildcards, is_valid_filter
from node.errors import AmqpError, ResourceLocked
from node.limits import MQTT_FILTER_SHAPES_MAX, MQTT_FILTERS_SIZE_MAX, MQTT_SHARES_MAX, MQTT_SUBSCRIPTIONS_MAX
from node.protocols.mqtt.records import pack_records
from node.protocols.mqtt.session.backlog import Backlog
from node.protocols.mqtt.session.consumer import QueueConsumer, SessionConsumer
from node.protocols.mqtt.session.permissions import queue_error, read_error, subscribe_error
from node.protocols.mqtt.session.refusal import Refusal, taken_over
from node.protocols.mqtt.session.retained import Replay
from node.protocols.mqtt.session.shares import Shares
from node.protocols.mqtt.wire.reasons import Reason

if TYPE_CHECKING:
    from node.protocols.mqtt.connection.events import Request, Subscribe, Unsubscribe
    from node.protocols.mqtt.session.session import MqttSession
    from node.session.sequencer import Script

VERSION_5: Final = 5
ALWAYS, IF_NEW = 0, 1
"""The values of Retain Handling that ask for retained messages."""
QUEUE_DELETED: Final = "the queue of the session is deleted"

Wanted = Sequence[tuple[str, Subscription]]
Shape = tuple[int, ...]


class Subscriptions(ABC):
    """The subscriptions of one session. Its subclasses keep those that are not shared.

    Attributes:
        filters: all, the shared ones too.
        queue_uid: of the session's queue; 0: it has none.
        no_local_queue: the same, if a filter has or had the option No Local.
        first_unsent: see `SessionConsumer`.
    """

    __slots__ = ("_filters_size", "_shapes", "_share_count", "_shares", "filters", "session")
    queue_uid = no_local_queue = first_unsent = 0

    def __init__(self, session: "MqttSession") -> None:
        self.session = session
        self.filters: dict[str, Subscription] = {}
        self._filters_size = self._share_count = 0
        self._shapes: Counter[Shape] | None = None  # only a session with many filters counts them
        self._shares: Shares | None = None

    def subscribe(self, packet: "Subscribe") -> "Script":
        added: dict[str, Subscription] = {}
        retained: list[tuple[str, Subscription]] = []
        reasons = [
            self._admit(request, packet.subscription_id, added, retained) for request in packet.requests
        ]
        yield from self._add(added, retained)
        for share in filter(is_shared, added):
            yield from self.shares.join(share, added[share])
        self.session.mqtt.send_suback(packet.packet_id, reasons)
        self.session.touch()
        self.begin()

    def _admit(
        self,
        request: "Request",
        identifier: int,
        added: dict[str, Subscription],
        retained: list[tuple[str, Subscription]],
    ) -> Reason:
        """Check a filter, and note it in `filters` and in the arguments. Returns its code for SUBACK."""
        session, topic_filter = self.session, request.filter
        if not self._is_valid(topic_filter):
            return Reason.TOPIC_FILTER_INVALID
        if error := subscribe_error(session, topic_filter, request.qos):
            session.log(error)
            return Reason.NOT_AUTHORIZED
        is_new = topic_filter not in self.filters
        if is_new and (error := self._limit_error(topic_filter)):
            session.log(error)
            return Reason.QUOTA_EXCEEDED
        subscription = Subscription(request.qos, request.no_local, request.retain_as_published, identifier)
        self._count(topic_filter, is_new)
        self.filters[topic_filter] = added[topic_filter] = subscription
        if not is_shared(topic_filter) and request.retain_handling in (ALWAYS, IF_NEW if is_new else ALWAYS):
            retained.append((topic_filter, subscription))
        return Reason(request.qos)

    def _count(self, topic_filter: str, change: int) -> None:
        self._filters_size += change * len(topic_filter)
        self._share_count += change * is_shared(topic_filter)
        if self._shapes is not None:
            shape = shape_of(topic_filter)
            self._shapes[shape] += change
            if not self._shapes[shape]:
                del self._shapes[shape]

    def _is_valid(self, topic_filter: str) -> bool:
        """Before version 5, an invalid filter ends the connection."""
        is_valid = is_valid_filter(topic_filter)
        if not is_valid and self.session.mqtt.version != VERSION_5:
            raise Refusal(Reason.TOPIC_FILTER_INVALID, f"{topic_filter[:100]!r} is no topic filter")
        return is_valid

    def _limit_error(self, topic_filter: str) -> str:
        if (
            len(self.filters) >= MQTT_SUBSCRIPTIONS_MAX
            or self._filters_size + len(topic_filter) > MQTT_FILTERS_SIZE_MAX
        ):
            return f"a session may have {MQTT_SUBSCRIPTIONS_MAX} filters of {MQTT_FILTERS_SIZE_MAX} characters in all"
        if is_shared(topic_filter) and self._share_count >= MQTT_SHARES_MAX:
            return f"a session may have {MQTT_SHARES_MAX} shared subscriptions"
        if self._shapes is None and len(self.filters) >= MQTT_FILTER_SHAPES_MAX:
            self._shapes = Counter(map(shape_of, self.filters))
        shapes = self._shapes or ()
        if len(shapes) >= MQTT_FILTER_SHAPES_MAX and shape_of(topic_filter) not in shapes:
            return f"the filters of a session may place their wildcards in {MQTT_FILTER_SHAPES_MAX} ways"
        return ""

    def unsubscribe(self, packet: "Unsubscribe") -> "Script":
        removed: list[str] = []
        reasons: list[Reason] = []
        for topic_filter in packet.filters:
            if not self._is_valid(topic_filter):
                reasons.append(Reason.TOPIC_FILTER_INVALID)
            elif self.filters.pop(topic_filter, None) is None:
                reasons.append(Reason.NO_SUBSCRIPTION_EXISTED)
            else:
                self._count(topic_filter, -1)
                removed.append(topic_filter)
                reasons.append(Reason.SUCCESS)
        if removed:
            yield from self._remove(removed)
        for share in filter(is_shared, removed):
            yield from self.shares.leave(share)
        self.session.mqtt.send_unsuback(packet.packet_id, reasons)
        self.session.touch()

    @abstractmethod
    def _add(self, added: Mapping[str, Subscription], retained: Wanted) -> "Script":
        """Make all nodes route by these filters. The retained messages go out after `begin`."""

    @abstractmethod
    def _remove(self, removed: Sequence[str]) -> "Script": ...

    def _await_peers(self, revision: int = 0) -> "Script":
        self.session.service.interest.await_peers(self.session.request(METADATA_GROUP), revision)
        yield

    @property
    def shares(self) -> Shares:
        if self._shares is None:
            self._shares = Shares(self.session)
        return self._shares

    def consumers(self) -> Iterator[QueueConsumer]:
        return iter(self._shares.by_filter.values() if self._shares is not None else ())

    @property
    def has_consumers(self) -> bool:
        return self.queue_uid > 0 or self._shares is not None

    def is_known_to(self, group: int) -> bool:
        return self._shares is not None and group in self._shares.groups

    def begin(self) -> None:
        """CONNACK or SUBACK is sent, so messages may follow."""
        for consumer in self.consumers():
            consumer.is_held = False
        self.flush()

    def flush(self) -> None:
        """The client may have credit again."""
        for consumer in self.consumers():
            if consumer.read_ahead.count:
                consumer.flush()

    def close(self) -> None:
        """The connection has ended."""
        if self._shares is not None:
            self._shares.close()


def is_shared(topic_filter: str) -> bool:
    return topic_filter.startswith(SHARE_PREFIX)


def shape_of(topic_filter: str) -> Shape:
    """The levels that are `+`, and negated the one that is `#`. Two filters of one shape never match the same topic."""
    levels = enumerate(topic_filter.split("/") if has_wildcards(topic_filter) else (), 1)
    return tuple([at if level == "+" else -at for at, level in levels if level in ("+", "#")])


class CleanSubscriptions(Subscriptions):
    __slots__ = ("_replay", "backlog")

    def __init__(self, session: "MqttSession") -> None:
        super().__init__(session)
        self.backlog = Backlog(session.outbound)
        self._replay: Replay | None = None  # of the SUBSCRIBE that is not acknowledged yet

    def _add(self, added: Mapping[str, Subscription], retained: Wanted) -> "Script":
        session = self.session
        service, vhost, local = session.service, session.vhost, session.context.topics.local
        if retained:
            self._replay = Replay(service, vhost, retained)
            self.backlog.reserve(self._replay)
        for topic_filter, subscription in added.items():
            if is_shared(topic_filter):
                continue
            if vhost not in local:
                local[vhost] = FilterTrie()
            service.subscription_count += self.backlog not in (local[vhost].get(topic_filter) or ())
            if local[vhost].add(topic_filter, self.backlog, subscription):
                service.interest.change(vhost, topic_filter, is_wanted=True)
        yield from self._await_peers()

    def _remove(self, removed: Sequence[str]) -> "Script":
        self._drop(removed)
        yield from ()

    def _drop(self, removed: Sequence[str]) -> None:
        session = self.session
        service, vhost, local = session.service, session.vhost, session.context.topics.local
        for topic_filter in removed:
            if vhost not in local or self.backlog not in (local[vhost].get(topic_filter) or ()):
                continue
            service.subscription_count -= 1
            if local[vhost].remove(topic_filter, self.backlog):
                service.interest.change(vhost, topic_filter, is_wanted=False)
            if not local[vhost]:
                del local[vhost]

    def begin(self) -> None:
        if self._replay is not None:
            self._replay.is_waiting, self._replay = False, None
        super().begin()

    def flush(self) -> None:
        if self.backlog.size_bytes:
            self.backlog.flush()
        if self._shares is not None:
            super().flush()

    def close(self) -> None:
        self._drop(list(self.filters))
        self.backlog.clear()
        super().close()


class KeptSubscriptions(Subscriptions):
    """The session's queue is declared when it is first needed."""

    __slots__ = ("_consumer", "_may_have_old_values", "no_local_queue", "queue_uid")

    def __init__(self, session: "MqttSession") -> None:
        super().__init__(session)
        self.queue_uid = self.no_local_queue = 0
        self._consumer: SessionConsumer | None = None
        self._may_have_old_values = False  # in its queue, of filters that it has no more

    @property
    def first_unsent(self) -> int:  # type: ignore[override]  # nobody writes it
        return self._consumer.first_unsent if self._consumer is not None else 0

    def resume(self, queue_uid: int) -> "Script":
        """Take over the queue and the filters. The metadata is current. `queue_uid` is what the home shard knows."""
        session, metadata = self.session, self.session.node.metadata
        record = metadata.topology.queue(session.vhost, session_queue_name(session.client_id))
        queue = metadata.mqtt.queue(record.uid) if record is not None else None
        if record is not None and queue is not None and queue.session == session.uid:
            if error := queue_error(session, record.name, "read"):
                raise Refusal(Reason.NOT_AUTHORIZED, error)
            self.filters, self._may_have_old_values = dict(queue.filters), True
            for topic_filter in self.filters:
                self._count(topic_filter, 1)
            errors = {each: error for each in self.filters if (error := read_error(session, each))}
            yield from self._attach(record)
            yield from self._drop_forbidden(errors)
            self._use(self.filters)
        elif queue_uid:
            # The home shard ends the session with its queue, and the client's next attempt starts anew.
            session.node.submit(
                session.home, commands.delete_queue(0, queue_uid, if_unused=False, if_empty=False)
            )
            raise Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED)

    def _drop_forbidden(self, errors: Mapping[str, str]) -> "Script":
        """Unsubscribe from what the user may no longer read. Otherwise a right would last as long as the session."""
        for topic_filter in errors:
            del self.filters[topic_filter]
            self._count(topic_filter, -1)
        if errors:
            self.session.log(f"its session loses {len(errors)} of its filters: {next(iter(errors.values()))}")
            yield from self._remove(list(errors))

    def rejoin_shares(self) -> "Script":
        for share in list(filter(is_shared, self.filters)):
            yield from self.shares.join(share, self.filters[share])
        self.begin()

    def declare_queue(self) -> "Script":
        if not self.queue_uid:
            yield from self._commit({}, ())

    def _add(self, added: Mapping[str, Subscription], retained: Wanted) -> "Script":
        if not added:
            return
        if self._consumer is not None:
            self._consumer.is_held = True
        known = self.session.node.metadata.mqtt.queue(self.queue_uid)
        is_new = known is None or any(known.filters.get(key) != value for key, value in added.items())
        if is_new and self.session.context.pressure.is_low_on_memory:
            raise Refusal(
                Reason.SERVER_BUSY, "low on memory: no new filters of kept sessions until the alarm ends"
            )
        # An UNSUBSCRIBE of an earlier connection may be on its way, until a write of this one makes it void.
        if is_new or (known is not None and known.generation != self.session.generation):
            yield from self._commit(added, ())
        self._use(added)
        yield from self._await_peers(self.session.node.metadata.revision)
        if retained:
            yield from self._copy_retained(Replay(self.session.service, self.session.vhost, retained))

    def _remove(self, removed: Sequence[str]) -> "Script":
        self._may_have_old_values = True
        yield from self._commit({}, removed)
        yield from self._await_peers(self.session.node.metadata.revision)
        assert self._consumer is not None, "there was a filter"
        for topic_filter in removed:
            self._consumer.remove(topic_filter)

    def _use(self, filters: Mapping[str, Subscription]) -> None:
        assert self._consumer is not None, "it is attached first"
        for topic_filter, subscription in filters.items():
            if not is_shared(topic_filter):
                self._consumer.filters.add(topic_filter, 0, subscription)
            if subscription.no_local:
                self.no_local_queue = self.queue_uid

    def _commit(self, added: Mapping[str, Subscription], removed: Sequence[str]) -> "Script":
        session, metadata = self.session, self.session.node.metadata
        other = metadata.topology.queue(session.vhost, session_queue_name(session.client_id))
        is_foreign = other is not None and metadata.mqtt.queue(other.uid) is None
        if other is not None and is_foreign and (error := queue_error(session, other.name, "configure")):
            raise Refusal(Reason.NOT_AUTHORIZED, error)  # the command would delete that queue
        command = changes.subscribe(
            session.request(METADATA_GROUP),
            session.vhost,
            session.client_id,
            session.uid,
            generation=session.generation,
            group=session.home,
            arguments=session.service.queue_arguments,
            added=added,
            removed=removed,
        )
        session.node.submit(METADATA_GROUP, command)
        record = yield
        if isinstance(record, AmqpError):
            raise (
                taken_over()
                if isinstance(record, ResourceLocked)
                else Refusal(Reason.QUOTA_EXCEEDED, record.text)
            )
        assert isinstance(record, QueueRecord), record
        if not self.queue_uid:
            yield from self._attach(record)
        elif record.uid != self.queue_uid:
            raise Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED)

    def _attach(self, record: QueueRecord) -> "Script":
        session = self.session
        self.queue_uid = record.uid
        consumer = self._consumer = SessionConsumer(session.outbound, record, self._on_cancel)
        session.context.queue_creator.ensure(record)
        request_id = session.request(session.home)
        command = mqtt_commands.attach_session(
            request_id, session.id, session.uid, record.uid, consumer.id, window=consumer.window
        )
        session.node.submit(session.home, command)
        reply = yield
        if reply is Rejection.EXCLUSIVE_USE:
            raise Refusal(Reason.SERVER_BUSY, f"queue '{record.name}' has an exclusive consumer: cancel it")
        if isinstance(reply, Rejection):
            raise (
                taken_over()
                if reply is Rejection.TAKEN_OVER
                else Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED)
            )
        consumer.first_new_id = reply

    def _on_cancel(self, _consumer: QueueConsumer) -> None:
        self.session.leave(Refusal(Reason.ADMINISTRATIVE_ACTION, QUEUE_DELETED))

    def _copy_retained(self, replay: Replay) -> "Script":
        """Put the retained messages into the queue, page by page. After SUBACK, no failover loses them."""
        session = self.session
        assert self._consumer is not None, "there is a filter"
        if self._may_have_old_values:
            session.node.submit(session.home, commands.fence(session.request(session.home)))
            yield
        read_after = session.service.node.applied_index(session.home)
        while not replay.is_done:
            # During an alarm, the client must take one page before the next is stored.
            while self._consumer.copies and session.context.pressure.has_alarm(session):
                if session.ended:
                    return
                self.begin()
                session.service.await_tick(session.request(METADATA_GROUP))
                yield
            replay.request(session.request(replay.shard))
            packed, count = list[bytes](), 0
            for header, payloads, options in replay.take((yield)):
                assert isinstance(options.identifier, int), "of one subscription"
                copy = header._replace(qos=min(header.qos, options.qos), replay_id=options.identifier)
                packed.append(pack_records(copy, payloads))
                count += len(payloads)
            if count:
                self._consumer.expect_copies(count, read_after)
                targets = commands.targets([self.queue_uid])
                session.node.submit(
                    session.home, commands.enqueue(session.request(session.home), targets, count, packed)
                )
                yield

    def consumers(self) -> Iterator[QueueConsumer]:
        if self._consumer is not None:
            yield self._consumer
        yield from super().consumers()

    def close(self) -> None:
        if self._consumer is not None:
            self._consumer.end()
        super().close()
