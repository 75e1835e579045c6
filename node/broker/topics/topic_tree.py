"""Finds the topics that match a topic filter, page by page."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import islice

from node.broker.topics import radix
from node.broker.topics.radix import Node


class TopicTree[V]:
    """A value, which is not None, for each topic name.

    Topics are ordered as the lists of their levels. The tree must not change during an iteration.
    """

    __slots__ = ("_root",)

    def __init__(self) -> None:
        self._root: Node[V] = Node()

    def __len__(self) -> int:
        return self._root.count

    def get(self, topic: str) -> V | None:
        return radix.get(self._root, topic)

    def put(self, topic: str, value: V) -> None:
        radix.put(self._root, topic, value)

    def load(self, topic: str, value: V) -> None:
        """Like `put`, which is slow for many topics in no order. Use the tree only after `finish_load`."""
        radix.put(self._root, topic, value, list.append)

    def finish_load(self) -> Iterator[None]:
        """It yields between short steps."""
        return radix.sort_levels(self._root)

    def pop(self, topic: str) -> V | None:
        return radix.pop(self._root, topic)

    def pop_first(self, count: int) -> list[tuple[str, V]]:
        """Remove and return the first of `items`."""
        first = list(islice(self.items(), count))
        radix.pop_all(self._root, [topic for topic, _ in first])
        return first

    def items(self, after: str = "") -> Iterator[tuple[str, V]]:
        """All topics, also those that start with `$`."""
        for topic, value in self._scan(["#"], after, has_system_topics=True):
            if value is not None:
                yield topic, value

    def scan(self, topic_filter: str, after: str = "") -> Iterator[tuple[str, V | None]]:
        """The topics that match, with their values. A step that finds nothing yields its position and None.

        So a caller can bound its work, and resume after any position. The steps depend only on
        the tree's content.
        """
        wanted = topic_filter.split("/")
        return self._scan(wanted, after, has_system_topics=wanted[0] not in ("+", "#"))

    def _scan(
        self, wanted: list[str], after: str, *, has_system_topics: bool
    ) -> Iterator[tuple[str, V | None]]:
        is_open_ended = wanted[-1] == "#"
        fixed = wanted[:-1] if is_open_ended else wanted
        passed = after.split("/") if after else []
        # For each node on the way: its children to come, its path with a slash, its depth, and
        # whether `after` lies below it.
        first = _candidates(self._root, fixed[:1], passed[:1])
        stack = [(first, "", 0, bool(passed))]
        while stack:
            candidates, prefix, depth, is_resuming = stack[-1]
            level, node = next(candidates, ("", None))
            if node is None:
                stack.pop()
                continue
            path = prefix + level + node.tail
            levels = (level + node.tail).split("/")
            end = depth + len(levels)
            if is_resuming and levels < passed[depth:end]:
                continue
            is_passed = is_resuming and levels == passed[depth:end]
            fits = (
                (is_open_ended or end <= len(fixed))
                and (has_system_topics or not path.startswith("$"))
                and all(w in ("+", own) for w, own in zip(fixed[depth:end], levels, strict=False))
            )
            if path and not is_passed:  # the empty path is no topic, and means the start
                yield path, node.value if fits and end >= len(fixed) else None
            if fits and node.branches and (is_open_ended or end < len(fixed)):
                start = passed[end : end + 1] if is_passed else []
                below = _candidates(node, fixed[end : end + 1], start)
                stack.append((below, path + "/", end, bool(start)))

    def children(self, prefix: str | None, after: str = "") -> Iterator[tuple[str, V | None, int]]:
        """The levels right below `prefix`, or the first levels: each with its value, and with
        the number of topics further below.

        The empty level comes first, and only if `after` is empty. So a page must not end with it.
        """
        node, rest = (self._root, "") if prefix is None else radix.descend(self._root, prefix)[1:]
        if rest:  # the prefix ends inside a tail, or is not in the tree
            level, slash, tail = rest[1:].partition("/")
            child = node.children.get(level)
            if child is not None and child.tail.startswith(f"{slash}{tail}/"):
                level, has_more, _ = child.tail[len(slash + tail) + 1 :].partition("/")
                if not after or level > after:
                    yield (level, None, child.count) if has_more else (level, child.value, child.count_below)
        elif node.branches:
            levels = node.branches.levels
            for index in range(bisect_right(levels, after) if after else 0, len(levels)):
                level, child = levels[index], node.branches[levels[index]]
                yield (level, None, child.count) if child.tail else (level, child.value, child.count_below)


def _candidates[V](
    node: Node[V], wanted: Sequence[str], start: Sequence[str]
) -> Iterator[tuple[str, Node[V]]]:
    """The children that may match. `wanted` and `start` each hold one level, or none."""
    if not node.branches:
        return
    if wanted and wanted[0] != "+":
        if wanted[0] in node.branches:
            yield wanted[0], node.branches[wanted[0]]
        return
    levels = node.branches.levels
    for index in range(bisect_left(levels, start[0]) if start else 0, len(levels)):
        yield levels[index], node.branches[levels[index]]
