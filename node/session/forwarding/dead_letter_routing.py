"""Finds the queues of a dead letter or of a moved message, and gives it the properties with which it arrives."""

from typing import Any, NamedTuple

from node.broker.events import is_event_exchange
from node.broker.exchanges.routable import DecodedMessage
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.records import QueueRecord
from node.broker.queues import commands
from node.broker.queues.death_headers import (
    as_unrouted_letter,
    is_cycle,
    route_before_death,
    routing_keys_of,
    with_death_headers,
    without_deaths,
)
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dead_letter_outbox import NO_RUN, DeadLetter, DeathReason
from node.broker.topics.names import REPLAY_ID_HEADER, SHARE_HEADER, TOPIC_HEADER, record_key_of
from node.message.content_header import ORIGINAL_PRIORITY, STATED_ZERO
from node.message.field_types import Long, cut_to_shortstr
from node.message.identity import stamp_as_copy
from node.message.properties import AMQP10_ORIGINAL_HEADER, BasicProperties
from node.message.records import Record, joined_record, pack_record, parts_of, read_record
from node.session.context import SessionContext
from node.session.publishing.route_cache import NOWHERE, RoutePlan
from node.session.publishing.topic_routes import TOPIC_EXCHANGE

CACHED_TEMPLATES_MAX = 1024
"""All forwarders of a node together cache so many `DeadLetterTemplate`. Most dead letters of a queue are alike."""
CACHEABLE_BYTES_MAX = 4096
"""Messages with longer properties are not cached, because the properties are kept twice."""


class Arrival(NamedTuple):
    """How messages came into the queue that dead-letters them.

    Args:
        is_dead_letter: as dead letters of another queue.
        bcc: with these BCC keys; see `MessageOptions`.
        has_priority: with a priority above 0, which only AMQP 1.0 gives to a message that states none.
            Release 1.0 has stored a bare binary body without `AMQP10_ORIGINAL_HEADER`.
        is_republished: as dead letters that a link has published. Their x-death starts anew at the next death, as that
            of any copy does. Otherwise a shovel that sends them back would close a cycle, in which they are dropped.
    """

    is_dead_letter: bool
    bcc: bytes
    has_priority: bool
    is_republished: bool = False

    @staticmethod
    def of_command(data: bytes, command_offset: int) -> Arrival:
        came_with = commands.options_of(data, command_offset)
        return Arrival(
            commands.is_dead_letter(data, command_offset),
            came_with.bcc,
            came_with.priority > 0,
            is_republished=came_with.was_dead_letter and came_with.move is None,
        )

    def priority_of(self, properties: BasicProperties) -> int:
        if properties.priority is not None:
            return properties.priority or STATED_ZERO
        return (
            ORIGINAL_PRIORITY
            if self.has_priority or AMQP10_ORIGINAL_HEADER in (properties.headers or ())
            else 0
        )


class Death(NamedTuple):
    """Where, why and when a message dies, and the dead letter exchange and routing key of that queue."""

    queue: str
    reason: DeathReason
    ts: int
    exchange: str
    routing_key: str | None


class DeadLetterTemplate(NamedTuple):
    """The route and the new properties of dead letters that differ only in their bodies.

    Args:
        plan: the queues to which they go. There may be none.
        ttl_ms: their own time to live, -1: none. Only messages that are moved can have one.
        bcc: the BCC keys that they keep; see `MessageOptions`.
        head: their new exchange and routing key, as in a packed message.
        properties: their new properties, encoded.
        is_cacheable: False: the next message may go to other queues, because the route is random, or the target of
            a move is not known.
        drop_reason: why they are dropped if the plan has no queue.
        route_key: dead letters for which it is equal have the same route.
        is_move: they are sent with `MessageOptions.move`.
        is_dead_end: they match no binding or subscription, and neither would any other letter of their queue.
    """

    plan: RoutePlan
    priority: int
    ttl_ms: int
    bcc: bytes
    head: bytes
    properties: bytes
    is_cacheable: bool
    drop_reason: Exit = Exit.UNROUTABLE
    route_key: tuple[str | bytes, ...] = ()
    is_move: bool = False
    is_dead_end: bool = False


class TemplateCache(dict[tuple[int, bytes, bytes, DeathReason, int, Arrival, int], DeadLetterTemplate]):
    """The forwarders of a node share it. A key begins with its queue's uid. Any of them may clear it at any time."""

    __slots__ = ()


class DeadLetterRouter:
    """Routes the letters of one queue, by this node's metadata."""

    def __init__(self, context: SessionContext, uid: int, cache: TemplateCache) -> None:
        self._context = context
        self._uid = uid
        self._cache = cache
        self._routes_version = (-1, -1, -1)

    def queue_record(self) -> QueueRecord | None:
        metadata = self._context.node.metadata
        return metadata.topology.queue_by_uid(self._uid) or metadata.tombstones.get(self._uid)

    def is_deleted(self) -> bool:
        return self._context.node.metadata.topology.queue_by_uid(self._uid) is None

    def follow_metadata(self) -> None:
        """Call this before `prepare`, whenever the metadata may have changed.

        A new queue or exchange may change only the revision, and still gives a route to letters that had none.
        """
        metadata = self._context.node.metadata
        version = (metadata.routes_version, metadata.revision, self._context.topics.version)
        if version != self._routes_version:
            self._cache.clear()
            self._routes_version = version

    def prepare(
        self, record: QueueRecord, dead_letter: DeadLetter, data: bytes, offset: int, arrival: Arrival
    ) -> tuple[DeadLetterTemplate, bytes, int, int]:
        """Return the template of the message at `offset`, its new record, the size of its body, and the next offset.

        Raises NoPlanYet.
        """
        if len(self._cache) >= CACHED_TEMPLATES_MAX:
            self._cache.clear()
        head, properties, body, end = parts_of(data, offset)
        key = (
            self._uid,
            head,
            properties,
            dead_letter.reason,
            dead_letter.ts // 1000 if dead_letter.has_died else 0,
            arrival,
            dead_letter.target,
        )
        prepared = self._cache.get(key)
        if prepared is None:
            message, _ = read_record(data, offset)
            make = self._make_move_template if dead_letter.target else self.make_template
            prepared = make(record, dead_letter, message, arrival)
            if prepared.is_cacheable and len(properties) + len(arrival.bcc) <= CACHEABLE_BYTES_MAX:
                self._cache[key] = prepared
        return prepared, joined_record(prepared.head, prepared.properties, body), len(body), end

    def make_template(
        self, record: QueueRecord, dead_letter: DeadLetter, message: Record, arrival: Arrival
    ) -> DeadLetterTemplate:
        """Route a dead letter, and add its x-death headers."""
        node = self._context.node
        settings = record.settings
        exchange, own_key = settings.dead_letter_exchange or "", settings.dead_letter_routing_key
        death = Death(record.name, dead_letter.as_new().reason, dead_letter.ts, exchange, own_key)
        keys, properties = address_letter(death, message, arrival)
        bcc = arrival.bcc if own_key is None else b""
        view = DecodedMessage(properties, node.random_bytes)
        router, if_nowhere = self._context.router, Exit.UNROUTABLE

        def accepts(target: QueueRecord) -> bool:
            nonlocal if_nowhere
            if is_refused := is_cycle(target.name, properties):
                if_nowhere = Exit.CYCLE
            return not is_refused

        if is_event_exchange(record.vhost, exchange):
            plan = NOWHERE
        elif dead_letter.has_waited:
            matched = router.receivers(record.vhost, exchange, keys, view).queues
            targets = [each for each in matched if self._takes_waited(record, each) and accepts(each)]
            plan = router.plan_to(router.node_plans(record.vhost), targets)
        else:
            plan = router.plan(router.node_plans(record.vhost), exchange, keys, view, accepts=accepts)
        packed = pack_record(cut_to_shortstr(exchange), cut_to_shortstr(keys[0]), properties, b"")
        head, encoded, _, _ = parts_of(packed, 0)
        is_cacheable = not view.is_route_random
        route_key: tuple[str | bytes, ...] = (*keys, encoded) if view.was_inspected else tuple(keys)
        is_dead_end = plan is NOWHERE and (
            (own_key is not None and not view.was_inspected)
            or (exchange != TOPIC_EXCHANGE and leads_nowhere(node.metadata, record))
        )
        priority = arrival.priority_of(properties)
        return DeadLetterTemplate(
            plan,
            priority,
            -1,
            bcc,
            head,
            encoded,
            is_cacheable,
            if_nowhere,
            route_key,
            is_dead_end=is_dead_end,
        )

    def _takes_waited(self, source: QueueRecord, queue: QueueRecord) -> bool:
        """Whether a queue may get letters that have waited. A subscription to topics gets nothing from its past.

        With `at-least-once`, publishers wait for these letters. So of the temporary queues, it leaves out only
        an exclusive one that a binding leads to.
        """
        if self._context.node.metadata.subscribers.queue(queue.uid) is not None:
            return False
        if source.settings.keeps_every_dead_letter:
            return not (queue.exclusive and source.settings.dead_letter_exchange)
        return not queue.is_temporary

    def plan_to(self, queue: QueueRecord) -> RoutePlan:
        router = self._context.router
        return router.plan_to(router.node_plans(queue.vhost), [queue])

    def _make_move_template(
        self, record: QueueRecord, dead_letter: DeadLetter, message: Record, arrival: Arrival
    ) -> DeadLetterTemplate:
        """Rewrite a moved message for its target queue."""
        node, properties = self._context.node, message.properties
        target = node.metadata.topology.queue_by_uid(dead_letter.target)
        is_move = dead_letter.reason != DeathReason.HANDED_OVER
        exchange, key = message.exchange, message.routing_key
        if dead_letter.reason in (DeathReason.REDRIVEN, DeathReason.REDRIVEN_DELAYED) and (
            origin := route_before_death(properties, record.name)
        ):
            _, exchange, key = origin
        if dead_letter.has_died:
            has_history = arrival.is_dead_letter
            properties = as_unrouted_letter(
                message, dead_letter, queue=record.name, is_dead_letter=has_history
            )
        elif not (is_move or arrival.is_dead_letter):
            properties = without_deaths(properties)
        (properties.headers or {}).pop(REPLAY_ID_HEADER, None)
        if dead_letter.reason == DeathReason.HANDED_OVER:
            properties.headers = {**(properties.headers or {}), SHARE_HEADER: Long(record.uid)}
        head, encoded, _, _ = parts_of(pack_record(exchange, key, properties, b""), 0)
        plan = NOWHERE if target is None else self.plan_to(target)
        ttl_ms = int(properties.expiration) if properties.expiration else -1
        return DeadLetterTemplate(
            plan,
            arrival.priority_of(properties),
            ttl_ms,
            arrival.bcc,
            head,
            encoded,
            is_cacheable=target is not None,
            drop_reason=Exit.TAKEN_BACK if is_move and not self.is_deleted() else Exit.UNROUTABLE,
            is_move=is_move,
        )


def address_letter(death: Death, message: Record, arrival: Arrival) -> tuple[list[str], BasicProperties]:
    """The distinct keys and the properties by which a dead letter is routed. It keeps the first key."""
    before, own_key = message.properties, death.routing_key
    routing_keys = routing_keys_of(message.routing_key, before)
    keys = [own_key] if own_key is not None else routing_keys + commands.unpack_bcc_keys(arrival.bcc)
    properties = with_death_headers(
        before,
        DeadLetter(death.reason, death.ts, NO_RUN),
        queue=death.queue,
        exchange=message.exchange,
        routing_keys=routing_keys,
        is_dead_letter=arrival.is_dead_letter and not arrival.is_republished,
        has_key=own_key is not None,
    )
    (properties.headers or {}).pop(REPLAY_ID_HEADER, None)
    # A link that reads the exchange adds no stamp, and its destination may remember the message that has died.
    stamp_as_copy(properties.headers or {}, death.ts // 1000)
    if own_key is not None and death.exchange == TOPIC_EXCHANGE:
        _drop_unchecked_topic(properties.headers or {}, own_key)
    return list(dict.fromkeys(keys)), properties


def drops_unroutable(metadata: MetadataMachine, source: QueueRecord) -> bool:
    """Whether a queue drops an `expired` or `maxlen` letter that no binding matches, even without `at-most-once`.

    It keeps one for a missing exchange, and for the missing queue that the letter names at the default exchange.
    """
    exchange = source.settings.dead_letter_exchange
    if not exchange or source.settings.keeps_every_dead_letter:
        return False
    return metadata.topology.exchange(source.vhost, exchange) is not None


def leads_nowhere(metadata: MetadataMachine, source: QueueRecord) -> bool:
    """Whether no binding can match a dead letter of this queue, whatever its keys and headers are."""
    topology, (name, key) = metadata.topology, source.settings.dead_letter_route
    if not name:
        return key is not None and topology.queue(source.vhost, key) is None
    exchange = topology.exchange(source.vhost, name)
    return exchange is None or (exchange.alternate is None and not topology.bindings_from(source.vhost, name))


def can_never_take(plan: RoutePlan, body_bytes: int) -> bool:
    """Whether each of its queues would refuse such a letter even if it were empty. It then waits for a route."""
    return plan.may_refuse and all(
        each.settings.overflow == "reject-publish" and 0 <= each.settings.bytes_max < body_bytes
        for each in plan.records
    )


def _drop_unchecked_topic(headers: dict[str, Any], key: str) -> None:
    """A header chooses among the topics of one key. Only a publish to `amq.topic` with that key has checked it."""
    topic = headers.get(TOPIC_HEADER)
    if isinstance(topic, str) and record_key_of(topic) == key:
        routes = [(death["exchange"], death["routing-keys"][0]) for death in headers["x-death"]]
        if (TOPIC_EXCHANGE, key) not in routes:
            del headers[TOPIC_HEADER]
