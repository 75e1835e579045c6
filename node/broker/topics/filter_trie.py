"""Finds the topic filters that match a topic."""

from collections.abc import ItemsView, Iterator, Mapping, ValuesView

from node.broker.topics import radix

PREFIX_LEVELS_MAX = 8
"""A topic is looked up once for each number of levels that a prefix filter has before its `#`."""


class _SingleItemMapping[K, V](Mapping[K, V]):
    """A mapping with one item, in a fifth of a dict's memory. Most filters have one subscriber."""

    __slots__ = ("_key", "_value")

    def __init__(self, key: K, value: V) -> None:
        self._key = key
        self._value = value

    def __getitem__(self, key: K) -> V:
        if key != self._key:
            raise KeyError(key)
        return self._value

    def __contains__(self, key: object) -> bool:
        return key == self._key

    def __iter__(self) -> Iterator[K]:
        return iter((self._key,))

    def __len__(self) -> int:
        return 1

    def items(self) -> ItemsView[K, V]:
        return {self._key: self._value}.items()

    def values(self) -> ValuesView[V]:
        return {self._key: self._value}.values()


class FilterTrie[K, V]:
    """Valid filters without a `$share` prefix, each with values by key.

    Most filters are a topic, or a prefix such as `devices/17/#`. These are found by their text, which takes less memory
    and time than the tree that holds the others.
    """

    __slots__ = ("_exact_and_prefix_filters", "_prefix_depth_bits", "_root")

    def __init__(self) -> None:
        self._exact_and_prefix_filters: dict[str, Mapping[K, V]] = {}
        self._prefix_depth_bits = 0  # bit n - 1 is set if a prefix of n levels was added
        self._root: radix.Node[Mapping[K, V]] = radix.Node()

    def __len__(self) -> int:
        return len(self._exact_and_prefix_filters) + self._root.count

    def filters(self) -> Iterator[str]:
        """In no particular order."""
        yield from self._exact_and_prefix_filters
        yield from radix.paths(self._root)

    def get(self, topic_filter: str) -> Mapping[K, V] | None:
        if needs_tree(topic_filter):
            return radix.get(self._root, topic_filter)
        return self._exact_and_prefix_filters.get(topic_filter)

    def add(self, topic_filter: str, key: K, value: V) -> bool:
        """Set the key's value. Returns whether the filter is new."""
        is_in_tree = needs_tree(topic_filter)
        old = (
            radix.get(self._root, topic_filter)
            if is_in_tree
            else self._exact_and_prefix_filters.get(topic_filter)
        )
        if isinstance(old, dict):
            old[key] = value
            return False
        new = _SingleItemMapping(key, value) if old is None or key in old else {**old, key: value}
        if is_in_tree:
            radix.put(self._root, topic_filter, new)
        else:
            self._exact_and_prefix_filters[topic_filter] = new
            if "#" in topic_filter:
                self._prefix_depth_bits |= 1 << topic_filter.count("/") - 1
        return old is None

    def remove(self, topic_filter: str, key: K) -> bool:
        """Returns whether this removed the filter's last key. A missing key is ignored."""
        old = self.get(topic_filter)
        if old is None or key not in old:
            return False
        if isinstance(old, dict) and len(old) > 1:
            del old[key]
            return False
        if needs_tree(topic_filter):
            radix.pop(self._root, topic_filter)
        else:
            del self._exact_and_prefix_filters[topic_filter]
        return True

    def matching(self, topic: str) -> list[Mapping[K, V]]:
        """The values of each filter that matches. They are valid until the trie changes."""
        exact = self._exact_and_prefix_filters.get(topic)
        found = [] if exact is None else [exact]
        lengths, end = self._prefix_depth_bits, -1
        while lengths and end < len(topic):
            if (end := topic.find("/", end + 1)) < 0:
                end = len(topic)
            if (
                lengths & 1
                and (below := self._exact_and_prefix_filters.get(topic[:end] + "/#", exact)) is not exact
            ):
                assert below is not None
                found.append(below)
            lengths >>= 1
        first = self._root.branches
        if not first:
            return found
        levels = topic.split("/")
        count = len(levels)
        starts = (levels[0],) if topic.startswith("$") else (levels[0], "+", "#")
        # A node whose first level matches, and the index of the topic's next level; -1 after `#`.
        stack = [(first[start], -1 if start == "#" else 1) for start in starts if start in first]
        while stack:
            node, at = stack.pop()
            if node.tail and (at := _match_tail(node.tail, levels, at)) > count:
                continue
            if node.value is not None and (at < 0 or at == count):
                found.append(node.value)
            if branches := node.branches:
                if "#" in branches:
                    stack.append((branches["#"], -1))
                if at < count:
                    if "+" in branches:
                        stack.append((branches["+"], at + 1))
                    if levels[at] in branches:
                        stack.append((branches[levels[at]], at + 1))
        return found


def needs_tree(topic_filter: str) -> bool:
    return "+" in topic_filter or (
        "#" in topic_filter and not 0 < topic_filter.count("/") <= PREFIX_LEVELS_MAX
    )


def _match_tail(tail: str, levels: list[str], at: int) -> int:
    """The index of the level after those that `tail` matches: -1 after `#`, too high if none."""
    for wanted in tail.split("/", len(levels) - at + 2)[1:]:
        if wanted == "#":
            return -1
        if at == len(levels) or (wanted != "+" and wanted != levels[at]):
            return len(levels) + 1
        at += 1
    return at
