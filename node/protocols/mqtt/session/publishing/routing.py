"""From the topic of an MQTT message to its plan: AMQP's bindings of `amq.topic`, and the subscribers."""

from collections.abc import Callable
from typing import Any, Final

from node.broker.exchanges.routable import random_integer
from node.broker.version import Behaviour
from node.message.properties import BasicProperties
from node.message.records import read_record
from node.protocols.mqtt.message import Header
from node.protocols.mqtt.records import pack_records, record_key_of
from node.session.context import SessionContext
from node.session.publishing.route_cache import CacheEntry, PlanCache, RoutePlan
from node.session.publishing.topic_routes import TOPIC_EXCHANGE
from node.session.topology.moving_queues import QueueMoving

CACHED_TOPIC_SIZE_MAX: Final = 512


class _Routable:
    """The `RoutableMessage` of a header. Only an exchange behind `amq.topic` looks at it."""

    __slots__ = ("_header", "_random_bytes", "was_inspected")

    def __init__(self, header: Header, random_bytes: Callable[[int], bytes]) -> None:
        self._header = header
        self._random_bytes = random_bytes
        self.was_inspected = False

    def properties(self) -> BasicProperties:
        self.was_inspected = True
        return read_record(pack_records(self._header, [b""]), 0)[0].properties

    def headers(self) -> dict[str, Any]:
        return self.properties().headers or {}

    def random_below(self, bound: int) -> int:
        self.was_inspected = True
        return random_integer(self._random_bytes, bound)


class Router:
    """Routes the MQTT messages of one vhost. Its cache is shared by all clients, so it implies no permission.

    Args:
        is_local: False: the caller delivers to this node's clean sessions itself.
    """

    __slots__ = ("_context", "_is_local", "_plans", "_vhost")

    def __init__(self, context: SessionContext, vhost: str, *, is_local: bool) -> None:
        self._context = context
        self._vhost = vhost
        self._is_local = is_local
        self._plans: PlanCache = context.shared_plans(vhost, "")

    def plan(self, header: Header, sender: int = 0) -> RoutePlan:
        """`sender` is the publisher's queue if it has a filter with No Local. Raises QueueMoving."""
        context, plans, topic = self._context, self._plans, header.topic
        key = (topic, self._is_local)
        entry = plans.known(context.node.metadata.routes_version).get(key)
        if entry is not None and sender not in entry.plan.uids:
            return entry.plan
        message = _Routable(header, context.node.random_bytes)
        topology = context.node.metadata.topology
        bound = topology.route_all(self._vhost, TOPIC_EXCHANGE, (record_key_of(topic),), message) or ()
        queues, inboxes = context.topics.with_subscribers(
            bound, self._vhost, topic, sender=sender, is_local=self._is_local
        )
        if context.moves.is_any_moving(queue.uid for queue in queues):
            raise QueueMoving
        for queue in queues:
            context.queue_creator.ensure(queue)
        plan = plans.to(queues, inboxes)
        is_cacheable = not (sender or message.was_inspected) and len(topic) <= CACHED_TOPIC_SIZE_MAX
        if is_cacheable and context.topics.watch(self._vhost, topic, plans, key):
            plans.keep(key, TOPIC_EXCHANGE, plan)
        return plan

    def without_absent_sessions(self, plan: RoutePlan) -> RoutePlan:
        """Only the home shard of a kept session knows whether it has a client, so that decides."""
        node = self._context.node
        if not all(node.has_version(group, Behaviour.RELEASE_0_5) for group in plan.groups):
            return plan
        return plan.if_consumed(node.metadata.subscribers.is_session_queue)

    def cached(self, topic: str, routes_version: int) -> CacheEntry | None:
        return self._plans.known(routes_version).get((topic, self._is_local))

    def count(self, header: Header, plan: RoutePlan, count: int) -> None:
        """Count published messages for the exchange and the queues."""
        entry = self.cached(header.topic, self._context.node.metadata.routes_version)
        if entry is not None and entry.plan is plan:
            entry.count += count
        else:
            self._plans.sent(TOPIC_EXCHANGE, plan, count)
