"""SUBSCRIBE and UNSUBSCRIBE, for both kinds of session. SUBACK waits until the other nodes route by the filters."""

from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial, reduce

from node.broker.topics.names import SHARE_PREFIX, SYSTEM_LEVEL, has_wildcards, is_valid_filter, matches
from node.broker.topics.subscriptions import Subscription
from node.errors import AccessRefused
from node.limits import (
    MQTT_FILTER_SHAPES_MAX,
    MQTT_FILTERS_SIZE_MAX,
    MQTT_SHARES_MAX,
    MQTT_SUBSCRIPTIONS_MAX,
    NEVER_MS,
)
from node.protocols.mqtt.connection.events import FilterRequest, Subscribe, Unsubscribe
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.session.delivery.consumer import QueueConsumer
from node.protocols.mqtt.session.delivery.options import Options, merged
from node.protocols.mqtt.session.delivery.outbound import Outbound
from node.protocols.mqtt.session.permissions import queue_error, read_error, subscribe_error
from node.protocols.mqtt.session.refusal import Refusal
from node.protocols.mqtt.session.subscribing.shares import Shares
from node.protocols.mqtt.session.system_metrics import TOPICS
from node.protocols.mqtt.wire.reasons import Reason
from node.session.access import readers, revocation
from node.session.access.remote_grant import RemoteGrant
from node.session.flow_control.charges import Charge
from node.session.pending_requests import Script

SEND_RETAINED_ALWAYS, SEND_RETAINED_IF_NEW = 0, 1
"""The values of Retain Handling that ask for retained messages."""

RequestedFilters = Sequence[tuple[str, Subscription]]
WildcardShape = tuple[int, ...]


class SystemTopics:
    """Sends one client the topics below `$SYS/broker` that its filters match.

    They go from its node straight to its socket, at QoS 0: they are never routed, queued or stored. The timer is the
    client's own, so a node without such a subscriber does nothing.

    To the client they look like retained messages that are published whenever they have changed.
    """

    __slots__ = ("_last_payloads", "_outbound", "_topics_by_filter", "timer_due_ms")

    def __init__(self, outbound: Outbound) -> None:
        self._outbound = outbound
        self._topics_by_filter: dict[str, list[str]] = {}  # by filter; none is empty
        self._last_payloads: dict[str, bytes] = {}  # the last payload, by topic
        self.timer_due_ms = NEVER_MS

    def add(self, topic_filter: str) -> None:
        if topics := [topic for topic in TOPICS if matches(topic_filter, topic)]:
            self._topics_by_filter[topic_filter] = topics
            self._set_timer()

    def remove(self, topic_filter: str) -> None:
        self._topics_by_filter.pop(topic_filter, None)
        if not self._topics_by_filter:
            self.close()

    def close(self) -> None:
        self._outbound.session.context.timers.drop(self)

    def send_retained(self, wanted: Sequence[tuple[str, Subscription]]) -> None:
        """Send the present values for the filters of a SUBSCRIBE."""
        found = [(topic, each) for name, each in wanted for topic in self._topics_by_filter.get(name, ())]
        if not (found and self._may_write()):
            return
        session = self._outbound.session
        payloads = session.service.system_metrics.payloads(session.vhost)
        for topic, subscription in found:
            self._send(topic, payloads[topic], subscription._replace(retain_as_published=True))

    def on_timer(self, _now_ms: int) -> None:
        session = self._outbound.session
        if session.ended:
            return
        self._set_timer()
        if not self._may_write():
            return
        by_topic: dict[str, list[Subscription]] = {}
        for topic_filter, topics in self._topics_by_filter.items():
            for topic in topics:
                by_topic.setdefault(topic, []).append(session.filters[topic_filter])
        payloads = session.service.system_metrics.payloads(session.vhost)
        for topic, (first, *others) in by_topic.items():
            if self._last_payloads.get(topic) != payloads[topic]:
                self._send(topic, payloads[topic], reduce(merged, others, Options(*first)))

    def _set_timer(self) -> None:
        session = self._outbound.session
        session.context.timers.after(session.service.options.sys_interval_s * 1000, self, session)

    def _may_write(self) -> bool:
        """A client that does not read misses a round, and gets the newer values in a later one."""
        session = self._outbound.session
        return session.mqtt.is_open and session.writable and session.budget_bytes > 0

    def _send(self, topic: str, payload: bytes, options: Subscription | Options) -> None:
        if self._outbound.readable.allows_system_topic(topic):
            self._last_payloads[topic] = payload
            self._outbound.write(Header(topic, retain=True), [payload], (), options)


class Subscriptions(ABC):
    """The subscriptions of one session. Its subclasses keep those that are not shared.

    Attributes:
        filters: all, the shared ones too.
        queue_uid: of the session's queue; 0: it has none.
        no_local_queue_uid: the same, if a filter has or had the option No Local.
        first_unsent: see `SessionConsumer`.
    """

    __slots__ = (
        "_filters_size",
        "_share_count",
        "_shares",
        "_system_topics",
        "_wildcard_shape_counts",
        "filters",
        "outbound",
        "session",
    )  # fmt: skip
    queue_uid = no_local_queue_uid = first_unsent = 0

    def __init__(self, outbound: Outbound) -> None:
        self.session = outbound.session
        self.outbound = outbound
        self.filters: dict[str, Subscription] = {}
        self._filters_size = self._share_count = 0
        # Only a session with many filters counts them.
        self._wildcard_shape_counts: Counter[WildcardShape] | None = None
        self._shares: Shares | None = None
        self._system_topics: SystemTopics | None = None

    def subscribe(self, packet: Subscribe) -> Script:
        if any(each.no_local and is_shared(each.filter) for each in packet.requests):
            raise Refusal(Reason.PROTOCOL_ERROR, "a shared subscription must not have No Local")
        charge = self._charge_of([each.filter for each in packet.requests if each.filter not in self.filters])
        if charge.size_bytes:
            yield from self.session.admit(charge)
        if isinstance(self.session.grant, RemoteGrant):
            valid = [each for each in packet.requests if is_valid_filter(each.filter)]
            yield from self.session.decided(
                lambda: [subscribe_error(self.session, each.filter, each.qos) for each in valid]
            )
        added: dict[str, Subscription] = {}
        retained: list[tuple[str, Subscription]] = []
        reasons = [
            self._admit_filter(request, packet.subscription_id, added, retained)
            for request in packet.requests
        ]
        yield from self._add(added, retained)
        for share in filter(is_shared, added):
            yield from self.shares.subscribe(share, added[share])
        self.session.mqtt.send_suback(packet.packet_id, reasons)
        if self._system_topics is not None:
            self._system_topics.send_retained(retained)
        self.session.touch()
        self.begin()

    def _admit_filter(
        self,
        request: FilterRequest,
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
        if session.mqtt.is_bridge:
            # It must not get its own messages back, and its broker must learn which ones to retain.
            request = request._replace(no_local=not is_shared(topic_filter), retain_as_published=True)
        subscription = Subscription(request.qos, request.no_local, request.retain_as_published, identifier)
        self._count(topic_filter, is_new)
        self.filters[topic_filter] = added[topic_filter] = subscription
        if not is_shared(topic_filter) and request.retain_handling in (
            SEND_RETAINED_ALWAYS,
            SEND_RETAINED_IF_NEW if is_new else SEND_RETAINED_ALWAYS,
        ):
            retained.append((topic_filter, subscription))
        return Reason(request.qos)

    def _count(self, topic_filter: str, change: int) -> None:
        self._filters_size += change * len(topic_filter)
        self._share_count += change * is_shared(topic_filter)
        if self._wildcard_shape_counts is not None:
            shape = shape_of(topic_filter)
            self._wildcard_shape_counts[shape] += change
            if not self._wildcard_shape_counts[shape]:
                del self._wildcard_shape_counts[shape]
        if change and topic_filter.startswith(SYSTEM_LEVEL) and self.session.service.options.sys_interval_s:
            self._system_topics = self._system_topics or SystemTopics(self.outbound)
            (self._system_topics.add if change > 0 else self._system_topics.remove)(topic_filter)

    def _is_valid(self, topic_filter: str) -> bool:
        """Before version 5, an invalid filter ends the connection."""
        is_valid = is_valid_filter(topic_filter)
        if not is_valid and not self.session.mqtt.has_reason_codes:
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
        if self._wildcard_shape_counts is None and len(self.filters) >= MQTT_FILTER_SHAPES_MAX:
            self._wildcard_shape_counts = Counter(map(shape_of, self.filters))
        shapes = self._wildcard_shape_counts or ()
        if len(shapes) >= MQTT_FILTER_SHAPES_MAX and shape_of(topic_filter) not in shapes:
            return f"the filters of a session may place their wildcards in {MQTT_FILTER_SHAPES_MAX} ways"
        return ""

    def unsubscribe(self, packet: Unsubscribe) -> Script:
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
        yield from self._void_late(packet.filters)
        for share in filter(is_shared, removed):
            yield from self.shares.leave(share)
        self.begin()
        self.session.mqtt.send_unsuback(packet.packet_id, reasons)
        self.session.touch()

    @abstractmethod
    def _charge_of(self, filters: Sequence[str]) -> Charge:
        """The memory that these filters take."""

    @abstractmethod
    def _add(self, added: Mapping[str, Subscription], retained: RequestedFilters) -> Script:
        """Make all nodes route by these filters. The retained messages go out after `begin`."""

    @abstractmethod
    def _remove(self, removed: Sequence[str]) -> Script: ...

    def _void_late(self, _removed: Sequence[str]) -> Script:
        """See to it that no SUBSCRIBE of an earlier connection brings these filters back."""
        yield from ()

    @property
    def shares(self) -> Shares:
        if self._shares is None:
            self._shares = Shares(self.outbound)
        return self._shares

    def consumers(self) -> Iterator[QueueConsumer]:
        return iter(self._shares.by_filter.values() if self._shares is not None else ())

    @property
    def has_consumers(self) -> bool:
        return self.queue_uid > 0 or self._shares is not None

    def is_known_to(self, group: int) -> bool:
        return self._shares is not None and group in self._shares.groups

    def read_permissions(self) -> Iterator[readers.ReadPermission]:
        """`ReadableTopics` checks each message by its topic. That leaves the queues, and the filters of a server."""
        session = self.session
        for consumer in self.consumers():
            is_subscribed = consumer.uid != self.queue_uid or len(self.filters) > self._share_count
            if is_subscribed and consumer.writer is not None:
                check = partial(_as_error, queue_error, session, consumer.queue, "read")
                yield readers.ReadPermission(check, session.lock_out, consumer)
        for topic_filter in self.filters if isinstance(session.grant, RemoteGrant) else ():
            yield readers.ReadPermission(
                partial(_as_error, read_error, session, topic_filter), session.lock_out
            )

    def begin(self) -> None:
        """CONNACK or SUBACK is sent, or filters are removed. So messages may follow."""
        if self.has_consumers or self.session.grant is not None:
            revocation.watch(self.session)
        if self.session.grant is None:  # the permissions may have changed while a consumer was attached
            revocation.recheck(self.session)
        for consumer in self.consumers():
            consumer.is_held = False
        self.flush()

    def flush(self) -> None:
        """The client may have credit again. A write may end it."""
        consumers = list(self.consumers())
        if self._shares is not None and self._shares.share_credit(consumers):
            return
        if consumers and ((own := consumers[0]).read_ahead.count or own.limits.slow_start is not None):
            own.flush()

    def close(self) -> None:
        """The connection has ended."""
        if self._shares is not None:
            self._shares.close()
        if self._system_topics is not None:
            self._system_topics.close()


def _as_error(why_not: Callable[..., str], *arguments: object) -> AccessRefused | None:
    text = why_not(*arguments)
    return AccessRefused(text) if text else None


def is_shared(topic_filter: str) -> bool:
    return topic_filter.startswith(SHARE_PREFIX)


def shape_of(topic_filter: str) -> WildcardShape:
    """The levels that are `+`, and negated the one that is `#`. Two filters of one shape never match the same topic."""
    levels = enumerate(topic_filter.split("/") if has_wildcards(topic_filter) else (), 1)
    return tuple([at if level == "+" else -at for at, level in levels if level in ("+", "#")])
