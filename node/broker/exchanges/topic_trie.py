"""The patterns of a topic exchange, in a trie, word by word.

A lookup follows all paths at once, like an NFA, so it takes at most words times nodes steps. Backtracking would be
exponential in the number of `#`. `node/session/publishing/_sorter.pyx` walks the same nodes in the same way.
"""

import sys
from collections.abc import Collection, Hashable
from typing import Any, Final, Generic, TypeVar

from node.broker.compact import SmallSet, intern_text, with_item, without_item
from node.sizes import CountedByOwner

T = TypeVar("T")

_NO_CHILDREN: Final[dict[str, Any]] = {}
"""All leaves share it, so it stays empty."""


class TrieNode(CountedByOwner, Generic[T]):
    """`signature` is for the trie's owner: see `signature_of`."""

    __slots__ = ("bound", "children", "is_hash", "signature")

    def __init__(self, *, is_hash: bool = False) -> None:
        self.children: dict[str, TrieNode[T]] = _NO_CHILDREN
        self.bound: SmallSet[T] = ()
        self.is_hash = is_hash
        self.signature: Hashable = None


class TopicTrie(Generic[T]):
    __slots__ = ("root",)

    def __init__(self) -> None:
        self.root: TrieNode[T] = TrieNode()

    def add(self, pattern: str, bound: T) -> TrieNode[T]:
        """Bind `bound` to a pattern, and return the pattern's node."""
        node = self.root
        for word in split_words(pattern):
            child = node.children.get(word)
            if child is None:
                if node.children is _NO_CHILDREN:
                    node.children = {}
                child = node.children[intern_text(word)] = TrieNode(is_hash=word == "#")
            node = child
        node.bound = with_item(node.bound, bound)
        return node

    def remove(self, pattern: str, bound: T) -> TrieNode[T]:
        """Undo `add`, and prune the nodes that become empty."""
        path: list[tuple[TrieNode[T], str]] = []
        node = self.root
        for word in split_words(pattern):
            path.append((node, word))
            node = node.children[word]
        node.bound = without_item(node.bound, bound)
        for parent, word in reversed(path):
            child = parent.children[word]
            if child.bound or child.children:
                break
            del parent.children[word]
        return node

    def reached(self, routing_key: str) -> Collection[TrieNode[T]]:
        """The nodes of all patterns that match the routing key."""
        return self.match_within_limit(routing_key, sys.maxsize) or ()

    def match_within_limit(self, routing_key: str, paths_max: int) -> Collection[TrieNode[T]] | None:
        """The same. None: the lookup would have to follow more paths at once."""
        reached: dict[TrieNode[T], None] = {}
        _reach(reached, self.root)
        for word in split_words(routing_key):
            if len(reached) > paths_max:
                return None
            following: dict[TrieNode[T], None] = {}
            for node in reached:
                if node.is_hash:
                    _reach(following, node)
                child = node.children.get(word)
                if child is not None:
                    _reach(following, child)
                child = node.children.get("*")
                if child is not None:
                    _reach(following, child)
            if not following:
                return ()
            reached = following
        return reached if len(reached) <= paths_max else None


def split_words(key: str) -> list[str]:
    return key.split(".") if key else []


def _reach(reached: dict[TrieNode[T], None], node: TrieNode[T] | None) -> None:
    """Add a node to the reached ones. If `#` follows, add that node too, because `#` needs no word."""
    while node is not None and node not in reached:
        reached[node] = None
        node = node.children.get("#")
