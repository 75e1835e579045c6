"""The patterns of a topic exchange, in a trie, word by word.

A lookup visits a node at most once, however many `#` lead to it, and however many words the key has. It carries the set
of all positions in the key at which the node's pattern can end, as the bits of an integer. Backtracking would be
exponential in the number of `#`, and following all paths word by word would cost words times nodes.
"""

from collections.abc import Collection, Hashable, Iterable, Iterator
from typing import Any, Final

from node.broker.compact import SmallSet, intern_text, with_item, without_item
from node.sizes import CountedByOwner

_NO_CHILDREN: Final[dict[str, Any]] = {}
"""All leaves share it, so it stays empty."""
POSITIONS_MAX: Final = 8192
"""Keys with about so many words together share one walk. Their masks take a few MiB at most."""

KeyMasks = tuple[dict[str, int], int, int]
"""Some keys, side by side. Each has a bit for the position before each of its words, and one for its end.

These are the positions before each word, the first positions of the keys, and their ends.
"""


class TrieNode[T](CountedByOwner):
    """`signature` is for the trie's owner: see `signature_of`."""

    __slots__ = ("bound", "children", "is_hash", "signature")

    def __init__(self, *, is_hash: bool = False) -> None:
        self.children: dict[str, TrieNode[T]] = _NO_CHILDREN
        self.bound: SmallSet[T] = ()
        self.is_hash = is_hash
        self.signature: Hashable = None


class TopicTrie[T]:
    """`visit_count`: of the nodes, by the last lookup."""

    __slots__ = ("root", "visit_count")

    def __init__(self) -> None:
        self.root: TrieNode[T] = TrieNode()
        self.visit_count = 0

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

    def reached(self, *routing_keys: str) -> Collection[TrieNode[T]]:
        """The nodes of all patterns that match one of the routing keys."""
        reached: dict[TrieNode[T], None] = {}
        visit_count = 0
        for masks, starts, ends in key_masks(routing_keys):
            before_words = masks["*"] = (1 << ends.bit_length()) - 1 - ends
            masks["#"] = 0
            work = [(self.root, starts)]
            while work:
                node, positions = work.pop()
                visit_count += 1
                if positions & ends:
                    reached[node] = None
                children = node.children
                for word in children if len(children) <= len(masks) else masks:
                    if word not in children or word not in masks:
                        continue
                    if word == "#":
                        # The carry of the addition travels from each position to the end of its key.
                        later = ((positions & before_words) + before_words) ^ before_words
                        work.append((children[word], positions | later))
                    elif matched := positions & masks[word]:
                        work.append((children[word], matched << 1))
        self.visit_count = visit_count
        return reached

    def match_within_limit(self, routing_key: str, paths_max: int) -> Collection[TrieNode[T]] | None:
        """Like `reached`, but word by word, as `node/session/publishing/_sorter.pyx` does it.

        None: the lookup would have to follow more paths at once.
        """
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


def key_masks(keys: Iterable[str]) -> Iterator[KeyMasks]:
    """A message may have thousands of keys, in its headers CC and BCC."""
    masks: dict[str, int] = {}
    starts, ends, position = 0, 0, 1
    for key in keys:
        starts |= position
        for word in split_words(key):
            masks[word] = masks.get(word, 0) | position
            position <<= 1
        ends |= position
        position <<= 1
        if position.bit_length() > POSITIONS_MAX:
            yield masks, starts, ends
            masks, starts, ends, position = {}, 0, 0, 1
    if starts:
        yield masks, starts, ends


def _reach[T](reached: dict[TrieNode[T], None], node: TrieNode[T] | None) -> None:
    """Add a node to the reached ones. If `#` follows, add that node too, because `#` needs no word."""
    while node is not None and node not in reached:
        reached[node] = None
        node = node.children.get("#")
