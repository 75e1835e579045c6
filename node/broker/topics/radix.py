"""A radix tree over the levels of topics or filters.

Every node but the root has a value or at least two children. So a path of any depth costs at
most two nodes, and the tree's shape depends only on what it holds.
"""

from bisect import bisect_left, insort
from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import merge
from itertools import islice
from types import MappingProxyType
from typing import Any, Final

AddLevel = Callable[[list[str], str], None]
STEP_LEVELS_MAX = 128
SORTED_RUN_LEVELS_MAX = 2_048
_NO_CHILDREN: Final[Mapping[str, Any]] = MappingProxyType({})


class Branches[V](dict[str, "Node[V]"]):
    """The children of a node by their first level."""

    __slots__ = ("count", "levels")

    def __init__(self) -> None:
        self.levels: list[str] = []  # the keys, sorted
        self.count = 0  # of the values at any depth


class Node[V]:
    __slots__ = ("branches", "tail", "value")

    def __init__(self, tail: str = "") -> None:
        self.tail = tail  # the levels after the first, each with the slash before it
        self.value: V | None = None
        self.branches: Branches[V] | None = None

    @property
    def children(self) -> Mapping[str, Node[V]]:
        return self.branches or _NO_CHILDREN

    @property
    def count_below(self) -> int:
        return self.branches.count if self.branches else 0

    @property
    def count(self) -> int:
        return self.count_below + (self.value is not None)


def descend[V](root: Node[V], path: str) -> tuple[list[tuple[Node[V], str]], Node[V], str]:
    """Follow `path` as far as whole nodes match.

    Returns the steps taken (a parent and its child's level), the node reached, and the rest of
    the path in the form of a tail.
    """
    steps: list[tuple[Node[V], str]] = []
    node, text, at = root, f"/{path}/", 0
    while node.branches and at < len(text) - 1:
        end = text.index("/", at + 1)
        level = text[at + 1 : end]
        child = node.branches.get(level)
        if child is None or not text.startswith(child.tail + "/", end):
            break
        steps.append((node, level))
        node, at = child, end + len(child.tail)
    return steps, node, text[at:-1]


def get[V](root: Node[V], path: str) -> V | None:
    _, node, rest = descend(root, path)
    return None if rest else node.value


def put[V](root: Node[V], path: str, value: V, add_level: AddLevel = insort) -> None:
    """With `list.append` to add levels, only `put` and `get` work until `sort_levels` has run."""
    steps, node, rest = descend(root, path)
    while rest:
        level, slash, tail = rest[1:].partition("/")
        steps.append((node, level))
        node, rest = _add_or_split_child(node, level, slash + tail, add_level)
    if node.value is None:
        _add_to_counts(steps, 1)
    node.value = value


def sort_levels[V](root: Node[V]) -> Iterator[None]:
    """It yields between short steps."""
    unsorted = [iter([root])]
    while unsorted:
        yield
        node = next(unsorted[-1], None)
        if node is None:
            unsorted.pop()
        elif node.branches:
            unsorted.append(iter(node.branches.values()))
            yield from _merge_sort(node.branches.levels)


def _merge_sort(levels: list[str]) -> Iterator[None]:
    runs = []
    while levels:
        runs.append(sorted(levels[-SORTED_RUN_LEVELS_MAX:]))
        del levels[-SORTED_RUN_LEVELS_MAX:]
        yield
    merged = merge(*runs)
    while some := list(islice(merged, STEP_LEVELS_MAX)):
        levels += some
        yield


def _add_or_split_child[V](
    parent: Node[V], level: str, tail: str, add_level: AddLevel
) -> tuple[Node[V], str]:
    """Add a child, or split one where it departs from `tail`. Returns it and the tail's rest."""
    old = parent.children.get(level)
    if old is None:
        leaf: Node[V] = Node(tail)
        _attach(parent, level, leaf, add_level)
        return leaf, ""
    shared = 0
    for ours, theirs in zip(tail.split("/")[1:], old.tail.split("/")[1:], strict=False):
        if ours != theirs:
            break
        shared += 1 + len(ours)
    fork: Node[V] = Node(tail[:shared])
    old_level, slash, old_tail = old.tail[shared + 1 :].partition("/")
    old.tail = slash + old_tail
    _attach(fork, old_level, old, add_level)
    assert parent.branches
    parent.branches[level] = fork
    return fork, tail[shared:]


def _attach[V](parent: Node[V], level: str, child: Node[V], add_level: AddLevel) -> None:
    if parent.branches is None:
        parent.branches = Branches()
    parent.branches[level] = child
    parent.branches.count += child.count
    add_level(parent.branches.levels, level)


def pop[V](root: Node[V], path: str) -> V | None:
    return _pop(root, path, lambda branches, level: branches.levels.pop(bisect_left(branches.levels, level)))


def pop_all[V](root: Node[V], paths: Iterable[str]) -> None:
    """Like `pop` for each, which would move the levels of all siblings each time."""
    thinned: dict[int, Branches[V]] = {}
    for path in paths:
        _pop(root, path, lambda branches, _: thinned.setdefault(id(branches), branches))
    for branches in thinned.values():
        branches.levels = list(filter(branches.__contains__, branches.levels))


def _pop[V](root: Node[V], path: str, unlist: Callable[[Branches[V], str], object]) -> V | None:
    steps, node, rest = descend(root, path)
    if rest or node.value is None:
        return None
    value, node.value = node.value, None
    _add_to_counts(steps, -1)
    if not node.branches:
        node, level = steps[-1]
        assert node.branches
        del node.branches[level]
        unlist(node.branches, level)
    if node is not root and node.value is None and len(node.children) == 1:
        [(level, child)] = node.children.items()
        node.tail += f"/{level}{child.tail}"
        node.value, node.branches = child.value, child.branches
    if not node.branches:
        node.branches = None
    return value


def _add_to_counts[V](steps: list[tuple[Node[V], str]], change: int) -> None:
    for parent, _ in steps:
        assert parent.branches
        parent.branches.count += change


def paths[V](root: Node[V]) -> Iterator[str]:
    """The paths that have a value."""
    stack = [(level, child) for level, child in root.children.items()]
    while stack:
        path, node = stack.pop()
        path += node.tail
        if node.value is not None:
            yield path
        stack += ((f"{path}/{level}", child) for level, child in node.children.items())
