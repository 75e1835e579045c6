"""The subscribers of topics, whom the router adds to whatever passes `amq.topic`.

Their filters are no bindings: they match the true levels of a topic, and they change all the time. So a change evicts
only the cached plans of the topics that the filter matches, and publishers to other exchanges notice nothing.
"""

from collections.abc import Callable, Hashable, Mapping, Sequence
from sys import getsizeof
from typing import Any, Final

from cluster.types import transient_group_of
from node.broker.queues import commands
from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import TEMPORARY_TOPIC_PREFIX, is_reserved
from node.broker.topics.subscriptions import Subscription
from node.broker.topics.topic_tree import TopicTree
from node.session.interfaces import NodeInterface
from node.session.publishing.route_cache import Inbox, PlanCache
from node.sizes import Holder, SelfSizing, Sizes

TOPIC_EXCHANGE: Final = "amq.topic"
WATCHED_PLANS_MAX: Final = 65_536
"""Cached plans that depend on filters. If there are more, all are evicted."""
CACHED_MATCHES_MAX: Final = 16_384
CACHED_TOPIC_SIZE_MAX: Final = 128
"""So many topics, each of at most so many characters, are remembered with their subscribers on this node."""
FREE_SCAN_STEPS: Final = 16
WASTED_STEPS_PER_PLAN: Final = 2
"""A filter like `+/+/x` is compared with all cached topics. Once that has cost about as much as planning them anew, all
are evicted, so that thousands of such filters do not stall the node."""

Filters = dict[str, FilterTrie[int, None]]
"""The filters of another node's clean sessions, by vhost."""


class TopicRoutes(SelfSizing):
    """Finds the subscribers of a topic, and keeps cached plans up to date.

    Args:
        clear_plans: empties all route caches of the node.

    Attributes:
        local: the filters of this node's clean sessions, by vhost. Call `forget_matches` with any change.
        remote: by node.
        version: rises with every change of a filter.
    """

    __slots__ = (
        "_broadcast_nodes",
        "_clear_plans",
        "_has_ever_changed",
        "_match_cache",
        "_node",
        "_wasted_scan_steps",
        "_watched",
        "_watched_count",
        "local",
        "remote",
        "version",
    )  # fmt: skip

    def __init__(self, node: NodeInterface, clear_plans: Callable[[], None]) -> None:
        self._node = node
        self._clear_plans = clear_plans
        self.local: dict[str, FilterTrie[Any, Subscription]] = {}
        self._match_cache: dict[tuple[str, str], Sequence[Mapping[Any, Subscription]]] = {}
        self.remote: dict[int, Filters] = {}
        self._broadcast_nodes: tuple[int, ...] = ()
        self._watched: dict[str, TopicTree[list[tuple[PlanCache, Hashable]]]] = {}
        self._watched_count = self._wasted_scan_steps = 0
        self._has_ever_changed = False
        self.version = 0

    def count_memory(self, sizes: Sizes) -> None:
        sizes.add(Holder.ROUTES, getsizeof(self))
        sizes.measure(Holder.SUBSCRIBERS, self.local, self.remote)
        sizes.measure(Holder.ROUTES, self._watched, self._match_cache)

    # Routing

    def may_reach_subscribers(self, vhost: str, exchange: str) -> bool:
        """Whether a message to this exchange may reach a subscriber. Never before the first client of topics."""
        metadata = self._node.metadata
        if not (self._has_ever_changed or metadata.subscribers.shard_count):
            return False
        return exchange == TOPIC_EXCHANGE or (
            exchange != "" and metadata.topology.may_lead_to(vhost, TOPIC_EXCHANGE)
        )

    def subscribers(
        self,
        vhost: str,
        topic: str,
        *,
        sender: int,
        is_local: bool,
    ) -> tuple[frozenset[int], Sequence[Inbox]]:
        """The uids of the queues of the topic's subscribers, and the inboxes that want it.

        Args:
            sender: the uid of the publisher's own queue, for the option No Local.
            is_local: False: the caller delivers to this node's clean sessions itself.
        """
        # A reserved topic has come through another exchange, or as a dead letter.
        if is_reserved(topic) or topic.startswith(TEMPORARY_TOPIC_PREFIX):
            return frozenset(), ()
        node = self._node
        metadata = node.metadata
        matched = metadata.subscribers.matching(vhost, topic)
        uids: frozenset[int] = frozenset().union(*matched)
        if sender in uids and all(each[sender].no_local for each in matched if sender in each):
            uids -= {sender}
        nodes = [*self._broadcast_nodes]
        nodes += [
            peer
            for peer, filters in self.remote.items()
            if peer not in self._broadcast_nodes and vhost in filters and filters[vhost].matching(topic)
        ]
        if is_local and self.local_matches(vhost, topic):
            nodes.append(node.node_id)
        if not nodes:
            return uids, ()
        inbox = commands.INBOX_TARGET_BIT | metadata.vhosts.uid_of(vhost)
        groups = map(transient_group_of, sorted(nodes))
        return uids, [(group, inbox) for group in groups if node.has_group(group)]

    def local_matches(self, vhost: str, topic: str) -> Sequence[Mapping[Any, Subscription]]:
        """The subscribers of each filter in `local` that matches."""
        matched = self._match_cache.get((vhost, topic))
        if matched is None:
            is_wanted = vhost in self.local and not topic.startswith(TEMPORARY_TOPIC_PREFIX)
            matched = self.local[vhost].matching(topic) if is_wanted else ()
            if (
                matched
                and len(topic) <= CACHED_TOPIC_SIZE_MAX
                and len(self._match_cache) < CACHED_MATCHES_MAX
            ):
                self._match_cache[vhost, topic] = matched
        return matched

    def forget_matches(self) -> None:
        self._match_cache.clear()

    # Cached plans

    @property
    def has_watched_plans(self) -> bool:
        return bool(self._watched)

    def watch(self, vhost: str, topic: str, plans: PlanCache, key: Hashable) -> None:
        """Evict `key` from `plans` when a filter of the topic changes."""
        if self._watched_count >= WATCHED_PLANS_MAX:
            self.evict_all()
        tree = self._watched.get(vhost)
        if tree is None:
            tree = self._watched[vhost] = TopicTree()
        if (watchers := tree.get(topic)) is None:
            tree.put(topic, [(plans, key)])
        else:
            watchers.append((plans, key))
        self._watched_count += 1

    def changed(self, vhost: str, topic_filter: str) -> None:
        """A filter has come or gone."""
        self._note_change()
        tree = self._watched.get(vhost)
        if tree is None:
            return
        steps = list(tree.scan(topic_filter))
        found = [(topic, watchers) for topic, watchers in steps if watchers is not None]
        self._wasted_scan_steps += max(len(steps) - len(found) - FREE_SCAN_STEPS, 0)
        if self._wasted_scan_steps > WASTED_STEPS_PER_PLAN * self._watched_count:
            self.evict_all()
            return
        for topic, watchers in found:
            tree.pop(topic)
            self._watched_count -= len(watchers)
            for plans, key in watchers:
                plans.evict(key)

    def flood(self, nodes: tuple[int, ...]) -> None:
        """Send every message to these nodes: they have clients, and their filters are not known here."""
        if nodes != self._broadcast_nodes:
            self._broadcast_nodes = nodes
            self.evict_all()

    def evict_all(self) -> None:
        self._note_change()
        self._wasted_scan_steps = 0
        self._match_cache.clear()
        watched, self._watched, self._watched_count = self._watched, {}, 0
        for tree in watched.values():
            for _, watchers in tree.items():  # noqa: PERF102 - no dict
                for plans, key in watchers:
                    plans.evict(key)

    def _note_change(self) -> None:
        self.version += 1
        if not self._has_ever_changed:  # the plans so far are not watched
            self._has_ever_changed = True
            self._clear_plans()
