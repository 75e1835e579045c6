"""The filters of one persistent session, which give a delivery its options."""

from typing import Final

from node.broker.topics.filter_trie import FilterTrie
from node.broker.topics.names import matches
from node.broker.topics.subscriptions import Subscription
from node.protocols.mqtt.session.delivery.options import Options, merged

LINEAR_SCAN_FILTERS_MAX: Final = 4
"""So many filters are compared one by one. A trie takes four times their memory."""
CACHED_TOPIC_SIZE_MAX: Final = 128
"""The options of the latest topic are remembered if it has at most so many characters."""


class SessionFilters:
    """Valid filters without a `$share` prefix."""

    __slots__ = ("_cached_topic", "_filters", "_options", "_subscriptions", "_trie")

    def __init__(self) -> None:
        self._filters: tuple[str, ...] = ()
        self._subscriptions: tuple[Subscription, ...] = ()
        self._trie: FilterTrie[int, Subscription] | None = None  # has them all instead, each under the key 0
        self._cached_topic = ""
        self._options: Subscription | Options | None = None

    def options_for(self, topic: str) -> Subscription | Options | None:
        """None: no filter matches."""
        if topic == self._cached_topic:
            return self._options
        if self._trie is not None:
            found = [each[0] for each in self._trie.matching(topic)]
        else:
            found = [
                self._subscriptions[at]
                for at, each in enumerate(self._filters)
                if each == topic or (("+" in each or topic.startswith(each[:-2])) and matches(each, topic))
            ]
        options: Subscription | Options | None = None
        for subscription in found:
            options = subscription if options is None else merged(options, subscription)
        if len(topic) <= CACHED_TOPIC_SIZE_MAX:
            self._cached_topic, self._options = topic, options
        return options

    def get(self, topic_filter: str) -> Subscription | None:
        if topic_filter in self._filters:
            return self._subscriptions[self._filters.index(topic_filter)]
        found = None if self._trie is None else self._trie.get(topic_filter)
        return None if found is None else found[0]

    def add(self, topic_filter: str, subscription: Subscription) -> None:
        self.remove(topic_filter)
        self._filters += (topic_filter,)
        self._subscriptions += (subscription,)
        if len(self._filters) > LINEAR_SCAN_FILTERS_MAX:
            self._trie = FilterTrie()
        if self._trie is not None:
            for each, options in zip(self._filters, self._subscriptions, strict=True):
                self._trie.add(each, 0, options)
            self._filters = self._subscriptions = ()

    def remove(self, topic_filter: str) -> None:
        """An unknown one is ignored."""
        self._cached_topic, self._options = "", None
        if self._trie is not None:
            self._trie.remove(topic_filter, 0)
        elif topic_filter in self._filters:
            at = self._filters.index(topic_filter)
            self._filters = self._filters[:at] + self._filters[at + 1 :]
            self._subscriptions = self._subscriptions[:at] + self._subscriptions[at + 1 :]
