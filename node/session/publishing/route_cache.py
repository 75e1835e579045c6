"""The route cache. A plan is the result of routing: it is computed once, and cached until the routes change.

All clients of a user in a vhost share a cache, whose keys are the destinations of publishes or, where that is possible,
their key classes (`sorter_reference.py`). Destinations that lead to the same queues share one plan. So the plans sort
the messages of a burst into bundles.
"""

import struct
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Hashable, Iterable, Sequence
from copy import copy
from functools import lru_cache, partial
from itertools import chain, filterfalse
from operator import call

from node.broker.exchanges.exchange_type import KeyIndex
from node.broker.metadata.records import QueueRecord
from node.broker.queue_arguments import Settings
from node.broker.queues import commands
from node.broker.queues.commands.costs import run_bytes, splits_runs
from node.broker.queues.commands.publishing import TARGETS_BYTES_MAX
from node.broker.queues.commands.special_ids import CONDITION_BITS, NO_REFUSAL_EXPECTED_BIT

Route = Collection[tuple[int, Sequence[int]]]
"""(group, uids), with each group once."""
Inbox = tuple[int, int]
"""The group and the uid at which a node takes the messages for its clean sessions."""

PLANS_MAX = 16_384
"""Plans cached for one user in one vhost, some 8 MB; the cache is cleared when there are more."""
CACHED_TARGETS_MAX = 262_144
"""The same for the queues of all these plans together, some 15 MB, beside those of the newest plan."""
WIDE_PLAN_QUEUES_MIN = 256
"""A plan with so many queues is wide: it is worth the work that saves a step for each."""
COSTLY_RUN_BYTES_MIN = 2048
"""A plan in whose queues a run can take so much is costly: its messages need admission (`fanout_window.py`)."""

VARIANTS_MAX = 1024
"""Variants of one plan for different BCC keys."""
CACHEABLE_BCC_BYTES_MAX = 512
"""A plan whose options have longer BCC keys is not cached."""
NO_OPTIONS = commands.MessageOptions()


class RoutePlan:
    """Where messages go, and with which options.

    Compared by identity: two plans of one `PlanCache` and version hardly ever mean the same.

    Attributes:
        groups: one for each enqueue command, so one with very many queues is repeated. Empty: there is no queue.
        targets: for each command its queues, as enqueue takes them.
        uids: all the queues.
        records: of those that the metadata has.
        only: the uid of the queue, if there is just one and the messages have no options. Otherwise 0.
        may_refuse: one of them refuses messages when it is full.
        has_dedup_queue: one of them has x-message-deduplication, so the messages must not overtake acks.
        id_flags: for the request ids of its commands: `NO_REFUSAL_EXPECTED_BIT` unless `may_refuse`, else 0.
        priority_max: the highest priority that one of them distinguishes.
        has_quorum_priorities: one of them has x-quorum-priorities, which `priority_max` leaves out.
        may_sort_by_priority: all of them distinguish the same priorities, so no order need be kept between those.
        run_bytes, split_bytes: the memory that a run can take in all of them, and in those that split runs.
        is_costly: see `COSTLY_RUN_BYTES_MIN`.
        options: the BCC keys or the numbers of the messages; None: they have none. `Bundle.divide` adds the others.
    """

    __slots__ = (
        "_conditional_variant",
        "_variants_by_options",
        "groups",
        "has_dedup_queue",
        "has_quorum_priorities",
        "id_flags",
        "is_costly",
        "may_refuse",
        "may_sort_by_priority",
        "only",
        "options",
        "priority_max",
        "records",
        "run_bytes",
        "split_bytes",
        "targets",
        "uids",
    )  # fmt: skip

    def __init__(self, route: Route, records: Sequence[QueueRecord] = ()) -> None:
        self.groups, self.targets = _targets_by_command(
            [(group, commands.pack_targets(uids)) for group, uids in route]
        )
        self.uids = frozenset(chain(*[uids for _, uids in route]))
        self.only = min(self.uids) if len(self.uids) == 1 else 0
        self.records = records
        settings = [
            record.settings
            for record in (
                records if len(records) < WIDE_PLAN_QUEUES_MIN else _distinct_by_arguments(records)
            )
        ]
        self.may_refuse = any(queue.can_refuse for queue in settings)
        self.id_flags = 0 if self.may_refuse else NO_REFUSAL_EXPECTED_BIT
        self.has_dedup_queue = self.has_quorum_priorities = False
        for queue in settings:
            self.has_dedup_queue |= queue.is_unique
            self.has_quorum_priorities |= queue.has_quorum_priorities
        priorities = [queue.priority_max for queue in settings]
        self.priority_max = max(priorities, default=0)
        self.may_sort_by_priority = 0 < min(priorities, default=0) == self.priority_max
        if self.has_quorum_priorities:
            self.may_sort_by_priority = all(queue.has_quorum_priorities for queue in settings)
        self.run_bytes, self.split_bytes = _costs_of(records) if settings and not self.only else (0, 0)
        self.is_costly = self.run_bytes >= COSTLY_RUN_BYTES_MIN
        self._variants_by_options: dict[commands.MessageOptions, RoutePlan] = {}
        self._conditional_variant: tuple[RoutePlan, ...] | None = None  # empty: it would not differ
        self.options: commands.MessageOptions | None = None

    def cost_bytes(self, count: int, *, has_columns: bool = False) -> int:
        """What a command can take in the queues. With columns, its messages have ids or times of their own."""
        return self.run_bytes + (count - 1) * (self.run_bytes if has_columns else self.split_bytes)

    def joined(self, other: RoutePlan) -> RoutePlan:
        """The plan for the queues of both, without a step for each. They share no queue, and have no options."""
        targets = zip(self.groups + other.groups, self.targets + other.targets, strict=True)
        plan = RoutePlan(())
        plan.groups, plan.targets = _targets_by_command(targets)
        plan.uids, plan.records = self.uids | other.uids, [*self.records, *other.records]
        plan.may_refuse, plan.id_flags = self.may_refuse or other.may_refuse, self.id_flags & other.id_flags
        plan.has_dedup_queue = self.has_dedup_queue or other.has_dedup_queue
        plan.has_quorum_priorities = self.has_quorum_priorities or other.has_quorum_priorities
        plan.run_bytes, plan.split_bytes = (
            self.run_bytes + other.run_bytes,
            self.split_bytes + other.split_bytes,
        )
        plan.is_costly = plan.run_bytes >= COSTLY_RUN_BYTES_MIN
        plan.priority_max = max(self.priority_max, other.priority_max)
        plan.may_sort_by_priority = self.may_sort_by_priority and (
            not other.records or (other.may_sort_by_priority and self.priority_max == other.priority_max)
        )
        return plan

    def without(self, uids: frozenset[int]) -> RoutePlan:
        """The plan for its other queues. It has no inboxes and no options, and stays as careful as it was."""
        plan, targets = copy(self), []
        plan._variants_by_options, plan._conditional_variant = {}, None
        for group, encoded in zip(self.groups, self.targets, strict=True):
            if left := list(filterfalse(uids.__contains__, struct.unpack(f">{len(encoded) // 8}Q", encoded))):
                targets.append((group, commands.pack_targets(left)))
        (plan.groups, plan.targets), plan.uids = _targets_by_command(targets), self.uids - uids
        plan.records = [record for record in self.records if record.uid not in uids]
        return plan

    def following(self, record: QueueRecord) -> RoutePlan:
        """The same plan, after one of its queues has moved to the shard of this record."""
        plan, targets = copy(self), []
        plan._variants_by_options, plan._conditional_variant = {}, None
        for group, encoded in zip(self.groups, self.targets, strict=True):
            uids = struct.unpack(f">{len(encoded) // 8}Q", encoded)
            moved = [uid for uid in uids if uid & ~CONDITION_BITS == record.uid]
            parts = ((group, [uid for uid in uids if uid not in moved]), (record.group, moved))
            targets += [(each, commands.pack_targets(part)) for each, part in parts if part]
        plan.groups, plan.targets = _targets_by_command(targets)
        plan.records = [record if each.uid == record.uid else each for each in self.records]
        return plan

    def conditional(self, bits_of: Callable[[int], int]) -> RoutePlan:
        """The plan for messages that some queues take only on a condition; see `CONDITION_BITS`.

        `bits_of` gives these by the uid of a queue. Its first answers are kept.
        """
        if self._conditional_variant is None:
            self._conditional_variant = ()
            targets = tuple([commands.with_conditions(each, bits_of) for each in self.targets])
            if targets != self.targets:
                plan = copy(self)
                plan._variants_by_options, plan.targets, plan.options, plan.only = {}, targets, NO_OPTIONS, 0
                self._conditional_variant = (plan,)
        return self._conditional_variant[0] if self._conditional_variant else self

    def with_options(self, options: commands.MessageOptions) -> RoutePlan:
        """The plan for messages that have the same route and these options."""
        if not self.groups or options == NO_OPTIONS:
            return self
        plan = self._variants_by_options.get(options)
        if plan is None:
            plan = copy(self)
            # Not the dict of this plan, which will hold the new one: a reference cycle.
            plan._variants_by_options = {}
            plan.options, plan.only = options, 0
            if len(self._variants_by_options) >= VARIANTS_MAX:
                self._variants_by_options.clear()
            if len(options.bcc) <= CACHEABLE_BCC_BYTES_MAX and not options.source_uid:
                self._variants_by_options[options] = plan
        return plan


def new_plan(records: Sequence[QueueRecord], inboxes: Sequence[Inbox] = ()) -> RoutePlan:
    by_group: defaultdict[int, list[int]] = defaultdict(list)
    for record in records:
        by_group[record.group].append(record.uid)
    for group, uid in inboxes:
        by_group[group].append(uid)
    return RoutePlan(by_group.items(), records)


def _targets_by_command(targets: Iterable[tuple[int, bytes]]) -> tuple[tuple[int, ...], tuple[bytes, ...]]:
    """The groups and the targets of as few enqueue commands as can name these queues."""
    by_group: dict[int, bytes] = {}
    for group, encoded in targets:
        by_group[group] = by_group[group] + encoded if group in by_group else encoded
    groups: tuple[int, ...] = ()
    pieces: tuple[bytes, ...] = ()
    for group, rest in by_group.items():
        while rest:
            groups += (group,)
            pieces += (rest[:TARGETS_BYTES_MAX],)
            rest = rest[TARGETS_BYTES_MAX:]
    return groups, pieces


def _distinct_by_arguments(records: Sequence[QueueRecord]) -> Collection[QueueRecord]:
    """One queue for each set of arguments."""
    return {record.effective_arguments: record for record in records}.values()


def costs_by_settings(records: Sequence[QueueRecord]) -> list[tuple[Settings, int]]:
    """What a run can take in all queues that have the same settings."""
    counts = Counter([record.effective_arguments for record in records])
    return [
        (record.settings, counts[record.effective_arguments] * run_bytes(record.settings))
        for record in _distinct_by_arguments(records)
    ]


def _costs_of(records: Sequence[QueueRecord]) -> tuple[int, int]:
    all_bytes = split_bytes = 0
    for settings, size_bytes in costs_by_settings(records):
        all_bytes += size_bytes
        split_bytes += size_bytes * splits_runs(settings)
    return all_bytes, split_bytes


NOWHERE = RoutePlan(())
"""The plan of messages that no queue takes."""
RETURN_PLAN = RoutePlan(())
"""The same for mandatory ones."""


class ReplyPlan(RoutePlan):
    """The route of a direct reply. These are too many to be cached, and short-lived."""

    __slots__ = ()


class CacheEntry:
    """A cached plan with its exchange. `count`: messages that went by it and are not in the node's counters yet.

    Whoever keeps an entry must check `is_cached`, and the version of the routes.
    """

    __slots__ = ("count", "exchange", "is_cached", "plan")

    def __init__(self, exchange: str, plan: RoutePlan) -> None:
        self.exchange = exchange
        self.plan = plan
        self.count = 0
        self.is_cached = True


Indexes = dict[bytes, tuple[KeyIndex, ...] | None]
"""For each exchange, what decides the class of a key. One may tell whether a topic permission allows the key."""
PublishCounter = Callable[[str, frozenset[int], int], None]
"""Takes an exchange, the uids of queues, and how many messages went that way."""


class PlanCache:
    """The plans of one user in one vhost. `account` gets the counts of published messages.

    Attributes:
        cheap: those of the `known` entries whose plans are not costly.
        has_costly: it has had others.
        indexes: by the encoded name of an exchange. None: its plans are cached by the routing key.
    """

    __slots__ = (
        "_by_key",
        "_by_targets",
        "_call_cached",
        "_count_published",
        "_routes_version",
        "_target_count",
        "cheap",
        "has_costly",
        "indexes",
        "vhost",
    )

    def __init__(self, vhost: str, account: PublishCounter) -> None:
        self.vhost = vhost
        self._count_published = account
        self._routes_version = -1
        self._by_key: dict[Hashable, CacheEntry] = {}
        self.cheap: dict[Hashable, CacheEntry] = {}
        self.has_costly = False
        self._by_targets: dict[tuple[object, ...], RoutePlan] = {}
        self._target_count = 0
        self.indexes: Indexes = {}
        self._call_cached: Callable[[Callable[[str], Hashable], str], Hashable] | None = None

    def known(self, version: int) -> dict[Hashable, CacheEntry]:
        """The entries for this version of the routes. The caller counts its messages in the entry that it uses.

        Those of plain messages have the encoded destination or its key class as their key.
        """
        if version != self._routes_version:
            self.clear()
            self._routes_version = version
        return self._by_key

    def clear(self) -> None:
        self._evict_all()
        self._by_targets.clear()
        self._target_count = 0
        self.indexes.clear()
        self._call_cached = None

    def memoize(self, index: Callable[[str], Hashable]) -> Callable[[str], Hashable]:
        """A function for `indexes`. All of these share one cache of their recent answers."""
        if self._call_cached is None:
            self._call_cached = lru_cache(PLANS_MAX)(call)
        return partial(self._call_cached, index)

    def account(self) -> None:
        """Flush the hit counts to the node's counters."""
        for entry in self._by_key.values():
            if entry.count:
                self._count_published(entry.exchange, entry.plan.uids, entry.count)
                entry.count = 0

    def sent(self, exchange: str, plan: RoutePlan, count: int) -> None:
        """Count messages whose plan was not cached."""
        self._count_published(exchange, frozenset() if isinstance(plan, ReplyPlan) else plan.uids, count)

    def keep(self, key: Hashable, exchange: str, plan: RoutePlan) -> None:
        """Cache a plan until the routes change."""
        if isinstance(plan, ReplyPlan):
            return
        if len(self._by_key) >= PLANS_MAX:
            self._evict_all()
        self._by_key[key] = self.cheap[key] = CacheEntry(exchange, plan)
        if plan.is_costly:
            del self.cheap[key]
            self.has_costly = True

    def evict(self, key: Hashable) -> None:
        entry = self._by_key.pop(key, None)
        self.cheap.pop(key, None)
        if entry is not None:
            entry.is_cached = False
            if entry.count:
                self._count_published(entry.exchange, entry.plan.uids, entry.count)

    def _evict_all(self) -> None:
        self.account()
        for entry in self._by_key.values():
            entry.is_cached = False
        self._by_key.clear()
        self.cheap.clear()

    def to(self, records: Sequence[QueueRecord], inboxes: Sequence[Inbox]) -> RoutePlan:
        """The plan for these queues and inboxes. Only the `Router` may ask for it."""
        key = (*[record.uid for record in records], *[record.group for record in records], *inboxes)
        return self._by_targets.get(key) or self._add(key, new_plan(records, inboxes))

    def wide(self, uids: frozenset[int], inboxes: Sequence[Inbox]) -> RoutePlan | None:
        return self._by_targets.get((uids, *inboxes))

    def add_wide(self, audience: RoutePlan, inboxes: Sequence[Inbox]) -> RoutePlan:
        """As `to`, for queues that have a plan already."""
        plan = audience.joined(new_plan((), inboxes)) if inboxes else audience
        return self._add((audience.uids, *inboxes), plan)

    def _add(self, key: tuple[object, ...], plan: RoutePlan) -> RoutePlan:
        if len(self._by_targets) >= PLANS_MAX or self._target_count > CACHED_TARGETS_MAX:
            self.clear()
        self._by_targets[key] = plan
        self._target_count += len(plan.uids)
        return plan


class ExpiringPlanCache(PlanCache):
    """The plans of a client whose token expires at `ends_ms`. From then on, each message is checked, and refused."""

    __slots__ = ("_ends_ms", "_now_ms")

    def __init__(self, vhost: str, account: PublishCounter, now_ms: Callable[[], int], ends_ms: int) -> None:
        super().__init__(vhost, account)
        self._now_ms = now_ms
        self._ends_ms = ends_ms

    def known(self, version: int) -> dict[Hashable, CacheEntry]:
        """Always empty once the token has expired."""
        if self._now_ms() >= self._ends_ms:
            self.clear()
        return super().known(version)
