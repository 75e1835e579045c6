"""The router turns the destination of a message into a plan, whoever sends it: a client, a queue or the node itself.

Invariant: a plan leads to all queues and subscribers that the metadata here gives a message. None of the queues is
moving, and each is created in its group before the next command. A cached plan is evicted when that no longer holds.

Permissions are the caller's to check.
"""

from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import filterfalse
from typing import Final, NamedTuple

from node.broker.exchanges.routable import DecodedMessage, RoutableMessage
from node.broker.metadata.records import QueueRecord
from node.broker.topics.names import record_key_of, topic_of
from node.message.properties import BasicProperties
from node.session.interfaces import NodeInterface
from node.session.monitoring.counters import NodeCounters
from node.session.publishing.held_queues import HeldQueues
from node.session.publishing.match_budget import MatchBudget
from node.session.publishing.route_cache import (
    NOWHERE,
    WIDE_PLAN_QUEUES_MIN,
    CacheEntry,
    ExpiringPlanCache,
    Inbox,
    PlanCache,
    RoutePlan,
    new_plan,
)
from node.session.publishing.topic_bindings import binding_filter
from node.session.publishing.topic_routes import TOPIC_EXCHANGE, TopicRoutes
from node.session.topology.moving_queues import MovingQueues
from node.session.topology.queue_creation import QueueCreator

CACHED_TOPIC_SIZE_MAX: Final = 512
CREATIONS_PER_TURN_MAX = 2_048
"""Queues that one message has created in their groups in one turn."""

HELD_RETRY_TICKS: Final = 4
"""A message for a queue whose publishers are held up is routed again after so long."""

WIDE_PLANS_MAX: Final = 8
QUEUES_PER_STEP = 16_384
"""So many queues are added in one attempt."""
ATTEMPTS_PER_STEP_DOUBLING: Final = 8
"""After so many attempts in a row the steps grow: changes of the metadata may keep undoing them."""
SURPLUS_QUEUES_DIVISOR: Final = 8
"""A plan succeeds another if that has at most one queue too many in so many."""
_NO_SUBSCRIBERS: Final = frozenset[int]()


class Receivers(NamedTuple):
    """Who gets a message.

    Args:
        queues: those to which bindings lead it.
        subscribers: the uids of the queues whose topic filters match it.
        inboxes: of the nodes whose clean sessions want it.
    """

    queues: Sequence[QueueRecord]
    subscribers: frozenset[int]
    inboxes: Sequence[Inbox]

    @property
    def is_empty(self) -> bool:
        return not (self.queues or self.subscribers or self.inboxes)


class WidePlanCache:
    """Wide plans, each derived from a recent one. In a fleet, some device has always come or gone since the last
    message.

    Only the queues in which two plans differ cost a step in Python. A plan that has no predecessor takes several turns.

    The recent wide plans of a node, without inboxes.

    Args:
        prepare: gets queues before they join a plan, and may refuse them by an exception.
    """

    __slots__ = (
        "_attempts",
        "_is_used_since_sweep",
        "_last_partial_step_ms",
        "_node",
        "_plans",
        "_prepare_queues",
        "_queues_version",
        "_remaining_queues",
    )

    def __init__(self, node: NodeInterface, prepare: Callable[[Sequence[QueueRecord]], None]) -> None:
        self._node = node
        self._prepare_queues = prepare
        self._plans: list[RoutePlan] = []  # the one used last comes first
        self._remaining_queues: list[int] = []  # the queues that it still lacked
        self._queues_version = -1
        self._attempts = 0
        self._last_partial_step_ms = -1  # when an attempt last fell short
        self._is_used_since_sweep = False

    def plan_for(self, uids: frozenset[int]) -> RoutePlan | None:
        """The plan for these queues of the metadata. None: it is not complete yet, so ask again in a later turn."""
        if len(uids) > QUEUES_PER_STEP and self._last_partial_step_ms == self._node.clock.now_ms:
            return None  # else publishers that wait together would take all steps in one turn
        metadata, self._is_used_since_sweep = self._node.metadata, True
        if self._queues_version != metadata.queues_version:
            self._queues_version = metadata.queues_version
            self.clear()
        step = QUEUES_PER_STEP << self._attempts // ATTEMPTS_PER_STEP_DOUBLING
        if (
            min(len(uids), len(self._remaining_queues)) > step
        ):  # only the first and the last step compare all queues
            earlier = plan = self._plans[0]
            missing = self._remaining_queues
        else:
            earlier, gone = self._closest_plan(uids)
            plan = earlier.without(gone) if gone else earlier
            missing = sorted(uids - plan.uids) if len(plan.uids) < len(uids) else []
        if missing:
            queues = list(filter(None, map(metadata.topology.queue_by_uid, missing[:step])))
            self._prepare_queues(queues)
            plan = plan.joined(new_plan(queues)) if plan.uids else new_plan(queues)
        self._plans = [plan, *[each for each in self._plans if each is not earlier]][:WIDE_PLANS_MAX]
        self._remaining_queues = missing[step:]
        if self._remaining_queues:
            self._attempts, self._last_partial_step_ms = self._attempts + 1, self._node.clock.now_ms
            return None
        self._attempts = 0
        return plan

    def _closest_plan(self, uids: frozenset[int]) -> tuple[RoutePlan, frozenset[int]]:
        """The largest plan that is of use, and its queues that are not wanted."""
        for plan in sorted(self._plans, key=lambda each: -len(each.uids)):
            gone_max = len(plan.uids) // SURPLUS_QUEUES_DIVISOR
            if len(plan.uids) - gone_max <= len(uids) and len(gone := plan.uids - uids) <= gone_max:
                return plan, gone
        return NOWHERE, frozenset()

    def sweep(self) -> bool:
        """Drop the plans, unless one was used since the last call. Returns whether none is left."""
        if not self._is_used_since_sweep:
            self.clear()
        self._is_used_since_sweep = False
        return not self._plans

    def clear(self) -> None:
        self._plans, self._remaining_queues = [], []


class NoPlanYet(Exception):
    """The message must wait, and be routed again."""


class QueueMoving(NoPlanYet):
    """One of its queues moves to another shard. Wait for `MovingQueues.ended`."""


class QueuesNotReady(QueueMoving):
    """It has more new queues, or costs more to match, than there is time or room for. The same signal fires soon."""


class QueueHeld(QueueMoving):
    """One of its queues is among the `HeldQueues`. The same signal fires soon."""

    def __init__(self, uid: int) -> None:
        super().__init__()
        self.uid = uid


class Router:
    """One for each node. It has the route caches of the node."""

    __slots__ = (
        "_cleared_version",
        "_counters",
        "_plans",
        "_queue_creator",
        "_token_plans",
        "_wide_plans",
        "held",
        "match_budget",
        "moves",
        "node",
        "topics",
    )

    def __init__(
        self, node: NodeInterface, moves: MovingQueues, creator: QueueCreator, counters: NodeCounters
    ) -> None:
        self.node = node
        self.moves = moves
        self.match_budget = MatchBudget(node, moves)
        self.held = HeldQueues()
        self._queue_creator = creator
        self._cleared_version = -1
        self._wide_plans = WidePlanCache(node, self._ensure_queues)
        self._counters = counters
        self._plans: dict[tuple[str, str, str], PlanCache] = {}  # by vhost, user and label
        self._token_plans: dict[int, PlanCache] = {}  # of the connections with a grant
        self.topics = TopicRoutes(node, self._clear_plans)

    def plan(
        self,
        plans: PlanCache,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        *,
        topic: str = "",
        sender: int = 0,
        is_local: bool = True,
        accepts: Callable[[QueueRecord], bool] | None = None,
    ) -> RoutePlan:
        """Route a message in the vhost of `plans`, whose version must be `known`.

        Args:
            topic: if the message names one. Otherwise its first routing key tells it.
            sender: see `TopicRoutes.subscribers`.
            is_local: see there.
            accepts: whether a queue may get the message.

        Returns:
            `NOWHERE` if nothing matches.

        Raises:
            NoPlanYet: nothing has happened.
        """
        queues, uids, inboxes = self._match(
            plans.vhost, exchange, routing_keys, message, topic, sender, is_local
        )
        if uids:
            if queues:
                uids = uids.union([queue.uid for queue in queues])
            if len(uids) >= WIDE_PLAN_QUEUES_MIN and accepts is None:
                return self._wide_plan(plans, uids, inboxes)
            queues = list(filter(None, map(self.node.metadata.topology.queue_by_uid, sorted(uids))))
        if not (queues or inboxes):
            return NOWHERE
        return self.plan_to(plans, queues if accepts is None else list(filter(accepts, queues)), inboxes)

    def receivers(
        self,
        vhost: str,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        topic: str = "",
    ) -> Receivers:
        """Whom `plan` would give a message, by the metadata here. It prepares no queue, and waits for none."""
        return Receivers(*self._match(vhost, exchange, routing_keys, message, topic))

    def _match(  # noqa: PLR0917 - the hot path: no object, no keywords
        self,
        vhost: str,
        exchange: str,
        routing_keys: Sequence[str],
        message: RoutableMessage,
        topic: str,
        sender: int = 0,
        is_local: bool = True,
    ) -> tuple[Sequence[QueueRecord], frozenset[int], Sequence[Inbox]]:
        """The fields of `Receivers`."""
        topology, topics = self.node.metadata.topology, self.topics
        follows = binding_filter(self.node.metadata, vhost, topic) if topic else None
        if follows is not None or topics.may_reach_subscribers(vhost, exchange):
            queues, is_reached = topology.route_via(
                vhost, exchange, routing_keys, message, TOPIC_EXCHANGE, follows=follows
            )
            if is_reached:
                uids, inboxes = topics.subscribers(
                    vhost, topic or topic_of(routing_keys[0]), sender=sender, is_local=is_local
                )
                return queues, uids, inboxes
        elif routing_keys[1:]:  # one walk for all keys: CC may have thousands
            queues = topology.route_all(vhost, exchange, routing_keys, message) or ()
        else:
            queues = topology.route(vhost, exchange, routing_keys[0], message) or ()
        return queues, _NO_SUBSCRIBERS, ()

    def plan_to(
        self, plans: PlanCache, queues: Sequence[QueueRecord], inboxes: Sequence[Inbox] = ()
    ) -> RoutePlan:
        """The plan for a message whose queues are known. Raises QueueMoving."""
        if len(queues) >= WIDE_PLAN_QUEUES_MIN:
            return self._wide_plan(plans, frozenset([queue.uid for queue in queues]), inboxes)
        self._ensure_queues(queues)
        return plans.to(queues, inboxes)

    def _wide_plan(self, plans: PlanCache, uids: frozenset[int], inboxes: Sequence[Inbox]) -> RoutePlan:
        plan = plans.wide(uids, inboxes)
        if plan is not None:
            return plan
        if (audience := self._wide_plans.plan_for(uids)) is None:
            self.moves.retry_soon(ticks=2)  # after a long attempt, the first is overdue and follows at once
            raise QueuesNotReady
        return plans.add_wide(audience, inboxes)

    def _ensure_queues(self, queues: Sequence[QueueRecord]) -> None:
        """Have their groups know them. Raises QueueMoving."""
        if self.moves.is_any_moving(queue.uid for queue in queues):
            raise QueueMoving
        for count, queue in enumerate(filterfalse(self._queue_creator.is_created, queues)):
            if count == CREATIONS_PER_TURN_MAX or not self._queue_creator.has_room(is_first=not count):
                self.moves.retry_soon()
                raise QueuesNotReady
            self._queue_creator.ensure(queue)

    def hold_publishers(self, leader: int, uids: Collection[int]) -> None:
        """Replace the holds of one node. No cached plan may lead a client to such a queue."""
        if self.held.replace(leader, uids, self.node.now_ms()):
            self._clear_plans()

    def check_held(self, plan: RoutePlan) -> None:
        """Call this for a client's message if anything is `held`. Raises QueueHeld."""
        if uids := self.held & plan.uids:
            self.moves.retry_soon(HELD_RETRY_TICKS)
            raise QueueHeld(min(uids))

    # The caches

    def shared_plans(self, vhost: str, user: str = "", label: str = "") -> PlanCache:
        """The cache of a user's clients. That of the user "" is for callers that check permissions themselves."""
        plans = self._plans.get((vhost, user, label))
        if plans is None:
            account = partial(self._counters.published, label, vhost)
            plans = self._plans[vhost, user, label] = PlanCache(vhost, account)
        return plans

    def node_plans(self, vhost: str) -> PlanCache:
        """The cache for what the node sends by itself, at the present version."""
        plans = self.shared_plans(vhost)
        plans.known(self.node.metadata.routes_version)
        return plans

    def token_plans(self, conn: int, vhost: str, label: str, ends_ms: int) -> PlanCache:
        """A new cache for a connection whose grant has permissions of its own."""
        self.evict_plans(conn)
        account = partial(self._counters.published, label, vhost)
        plans = self._token_plans[conn] = ExpiringPlanCache(vhost, account, self.node.now_ms, ends_ms)
        return plans

    def evict_plans(self, conn: int) -> None:
        """Drop the cache that only this connection has."""
        plans = self._token_plans.pop(conn, None)
        if plans is not None:
            plans.account()

    def forget_created_queues(self) -> None:
        """Have all queues created in their groups again before their next use, because commands were lost."""
        self._queue_creator.created.clear()
        self._clear_plans()

    def flush_counts(self) -> None:
        for plans in (*self._plans.values(), *self._token_plans.values()):
            plans.account()

    def owners(self) -> list[tuple[str, str]]:
        """The vhost and the user of each shared cache."""
        return [key[:2] for key in self._plans]

    def drop_plans(self, owners: Collection[tuple[str, str]]) -> None:
        """Drop the shared caches of these `owners`. No connection may have one of them."""
        keys = [key for key in self._plans if key[:2] in owners]
        for key in keys:
            self._plans.pop(key).clear()
        if keys and self.topics.has_watched_plans:
            self.topics.evict_all()

    def clear_stale_plans(self) -> None:
        """A cache clears itself only when it is used. Until then its plans would keep the records of deleted queues."""
        version = self.node.metadata.routes_version
        if version != self._cleared_version:
            if self._wide_plans.sweep():
                self._cleared_version = version
            for plans in (*self._plans.values(), *self._token_plans.values()):
                plans.known(version)

    def evict_all(self) -> None:
        """Free the memory of all caches. Only new messages would displace their plans."""
        self._clear_plans()
        self.topics.evict_all()
        self.node.metadata.topology.clear_route_caches()

    def _clear_plans(self) -> None:
        self._wide_plans.clear()
        for plans in (*self._plans.values(), *self._token_plans.values()):
            plans.clear()


class TopicPlans:
    """Cached plans for a publisher that names topics. All of a vhost share them, so they imply no permission.

    Args:
        is_local: False: the publisher delivers to this node's clean sessions itself.
        may_be_held: False: its messages also go to `HeldQueues`, because the messages of others wait behind them.
        conn: the connection whose `MatchBudget` its messages spend, if any.
    """

    __slots__ = ("_conn", "_is_local", "_may_be_held", "_plans", "_router")

    def __init__(
        self, router: Router, vhost: str, *, is_local: bool, may_be_held: bool = True, conn: int | None = None
    ) -> None:
        self._conn = conn
        self._router = router
        self._may_be_held = may_be_held
        self._plans = router.shared_plans(vhost)
        self._is_local = is_local

    def plan(self, topic: str, properties: Callable[[], BasicProperties], sender: int) -> RoutePlan:
        """As `Router.plan`. Only an exchange behind `amq.topic` asks for the `properties`."""
        router, plans, key = self._router, self._plans, (topic, self._is_local)
        entry = plans.known(router.node.metadata.routes_version).get(key)
        if entry is not None and sender not in entry.plan.uids:
            return entry.plan
        if self._conn is not None and router.match_budget.must_wait(self._conn, plans.vhost):
            raise QueuesNotReady
        message = DecodedMessage(properties, router.node.random_bytes)
        plan = router.plan(
            plans, TOPIC_EXCHANGE, (record_key_of(topic),), message,
            topic=topic, sender=sender, is_local=self._is_local,
        )  # fmt: skip
        if router.held and not router.held.isdisjoint(plan.uids):
            if self._may_be_held:
                router.check_held(plan)
            return plan
        is_cacheable = not (sender or message.was_inspected) and len(topic) <= CACHED_TOPIC_SIZE_MAX
        if is_cacheable:
            router.topics.watch(plans.vhost, topic, plans, key)
            plans.keep(key, TOPIC_EXCHANGE, plan)
        return plan

    def cached(self, topic: str, routes_version: int) -> CacheEntry | None:
        return self._plans.known(routes_version).get((topic, self._is_local))

    def count(self, topic: str, plan: RoutePlan, count: int) -> None:
        """Count published messages for the exchange and the queues."""
        entry = self.cached(topic, self._router.node.metadata.routes_version)
        if entry is not None and entry.plan is plan:
            entry.count += count
        else:
            self._plans.sent(TOPIC_EXCHANGE, plan, count)
