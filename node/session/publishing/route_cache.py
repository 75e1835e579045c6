"""Plans: where the messages of a vhost go. Each plan is found once, and kept until the topology changes.

All clients of a user in a vhost share the plans, which are found by the arguments of basic.publish. Arguments that lead
to the same queues share one plan. So the plans sort the messages of a burst into bundles.
"""

from collections.abc import Callable, Hashable
from copy import copy
from typing import TYPE_CHECKING

from node.broker.queues import commands
from node.broker.version import Behaviour

if TYPE_CHECKING:
    from collections.abc import Sequence

    from node.broker.metadata.records import QueueRecord
    from node.session.ports import NodePort

Way = tuple[tuple[int, tuple[int, ...]], ...]
"""(group, uids), with each group once."""

PLANS_MAX = 16_384
"""Plans kept for one user in one vhost, some 8 MB; all are forgotten when there are more."""


ASKING_MAX = 1024
"""Kinds of special messages that one way is known for; most publishers ask the same with each message."""
BCC_BYTES_MAX = 512
"""A plan whose options have longer BCC keys is not cached."""
NO_OPTIONS = commands.MessageOptions()


class RoutePlan:
    """Where messages go, and what they ask of their queues.

    Compared by identity: two plans of one `PlanCache` and version hardly ever mean the same.

    Attributes:
        groups: each once. Empty: no queue takes the message.
        targets: for each group its queues, as enqueue takes them.
        uids: all the queues.
        only: the uid of the queue, if there is just one and the messages ask nothing of it. Otherwise 0.
        may_refuse: one of them refuses messages when it is full.
        priority_max: the highest priority that one of them tells apart.
        lane: the same for plans between whose messages no order need be kept: they go to the same queues and differ
            in their priority only, and all of the queues tell all of these priorities apart.
        options: what the messages ask, without dedup ids; None: nothing.
    """

    __slots__ = (
        "_asking", "_is_by_priority", "groups", "lane", "may_refuse", "only", "options", "priority_max", "targets",
        "uids",
    )  # fmt: skip

    def __init__(self, way: Way, records: "Sequence[QueueRecord]" = ()) -> None:
        self.groups = tuple([group for group, _ in way])
        self.targets = tuple([commands.targets(uids) for _, uids in way])
        self.uids = frozenset([uid for _, uids in way for uid in uids])
        self.only = min(self.uids) if len(self.uids) == 1 else 0
        settings = [record.settings for record in records]
        self.may_refuse = any(queue.can_refuse for queue in settings)
        priorities = [queue.priority_max for queue in settings]
        self.priority_max = max(priorities, default=0)
        self._is_by_priority = 0 < min(priorities, default=0) == self.priority_max
        self._asking: dict[tuple[commands.MessageOptions, bool], RoutePlan] = {}
        self.options: commands.MessageOptions | None = None
        self.lane: object = self._lane(NO_OPTIONS, has_dedup_ids=False)

    def asking(self, options: commands.MessageOptions, *, has_dedup_ids: bool) -> "RoutePlan":
        """The plan for messages that go the same way and ask this."""
        if len(options.bcc) > BCC_BYTES_MAX:
            return self._made(options, has_dedup_ids=has_dedup_ids)
        plan = self._asking.get((options, has_dedup_ids))
        if plan is None:
            if len(self._asking) >= ASKING_MAX:
                self._asking.clear()
            plan = self._asking[options, has_dedup_ids] = self._made(options, has_dedup_ids=has_dedup_ids)
        return plan

    def _made(self, options: commands.MessageOptions, *, has_dedup_ids: bool) -> "RoutePlan":
        if options.priority > self.priority_max:
            # What the queues cannot tell apart goes together.
            return self.asking(options._replace(priority=self.priority_max), has_dedup_ids=has_dedup_ids)
        if not self.groups or (options == NO_OPTIONS and not has_dedup_ids):
            return self
        plan = copy(self)
        plan._asking = {}  # not that of this plan, where the new one stands: it would keep itself alive
        plan.options, plan.only = options, 0
        plan.lane = self._lane(options, has_dedup_ids=has_dedup_ids)
        return plan

    def _lane(self, options: commands.MessageOptions, *, has_dedup_ids: bool) -> object:
        if not self._is_by_priority:
            return None
        return (self.groups, self.targets, options._replace(priority=0), has_dedup_ids)


BACK = RoutePlan(())
"""No queue takes the messages, and their publisher wants to know."""


class ReplyPlan(RoutePlan):
    """The way to a client that waits for a reply. Such ways are too many to be kept, and soon lead nowhere."""

    __slots__ = ()


class Use:
    """A plan as it is used from one exchange.

    Attributes:
        count: messages that went by it and are not accounted for yet.
    """

    __slots__ = ("count", "exchange", "plan")

    def __init__(self, exchange: str, plan: RoutePlan) -> None:
        self.exchange = exchange
        self.plan = plan
        self.count = 0


Account = Callable[[str, frozenset[int], int], None]
"""Takes an exchange, the uids of queues, and how many messages went that way."""


class PlanCache:
    """The plans of one user in one vhost. Args: account: hears what was published by them."""

    __slots__ = ("_account", "_by_key", "_by_way", "_version")

    def __init__(self, account: Account = lambda _exchange, _uids, _count: None) -> None:
        self._account = account
        self._version = -1
        self._by_key: dict[Hashable, Use] = {}
        self._by_way: dict[Way, RoutePlan] = {}

    def known(self, version: int) -> dict[Hashable, Use]:
        """The plans made under this version of the routes. Whoever sends messages by one counts them there.

        Those of plain messages are found by the arguments of basic.publish as they came.
        """
        if version != self._version:
            self.clear()
            self._version = version
        return self._by_key

    def clear(self) -> None:
        """Find every way anew."""
        self.account()
        self._by_key.clear()
        self._by_way.clear()

    def account(self) -> None:
        """Account for all that was counted at the plans."""
        for use in self._by_key.values():
            if use.count:
                self._account(use.exchange, use.plan.uids, use.count)
                use.count = 0

    def sent(self, exchange: str, plan: RoutePlan, count: int) -> None:
        """Account for messages that went by a plan which was not known."""
        self._account(exchange, frozenset() if isinstance(plan, ReplyPlan) else plan.uids, count)

    def keep(self, key: Hashable, exchange: str, plan: RoutePlan) -> None:
        """Remember a plan until the routes change."""
        if isinstance(plan, ReplyPlan):
            return
        if len(self._by_key) >= PLANS_MAX:
            self.account()
            self._by_key.clear()
        self._by_key[key] = Use(exchange, plan)

    def to(self, records: "Sequence[QueueRecord]") -> RoutePlan:
        """The plan that leads to these queues."""
        by_group: dict[int, list[int]] = {}
        for record in records:
            by_group.setdefault(record.group, []).append(record.uid)
        way = tuple([(group, tuple(uids)) for group, uids in by_group.items()])
        plan = self._by_way.get(way)
        if plan is None:
            if len(self._by_way) >= PLANS_MAX:
                self.clear()
            plan = self._by_way[way] = RoutePlan(way, records)
        return plan


class ExpiringPlanCache(PlanCache):
    """The plans of a client with a token. When it has expired, each message is checked, and refused.

    Args:
        now_ms: tells the time.
        ends_ms: when the token expires.
    """

    __slots__ = ("_ends_ms", "_now_ms")

    def __init__(self, account: Account, now_ms: Callable[[], int], ends_ms: int) -> None:
        super().__init__(account)
        self._now_ms = now_ms
        self._ends_ms = ends_ms

    def known(self, version: int) -> dict[Hashable, Use]:
        """As for others, but nothing is known any more when the token has expired."""
        if self._now_ms() >= self._ends_ms:
            self.clear()
        return super().known(version)


def options_for(
    node: "NodePort", groups: tuple[int, ...], options: commands.MessageOptions
) -> commands.MessageOptions:
    """The options of messages, without what one of their groups does not know yet during an upgrade."""
    if options.bcc and not all(node.has_version(group, Behaviour.RABBITMQ_4) for group in groups):
        return options._replace(bcc=b"")
    return options
