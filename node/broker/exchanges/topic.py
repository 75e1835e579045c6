"""topic: the key of a binding is a pattern. A message follows all bindings whose pattern matches its routing key.

The rules are those of AMQP 3.1.3.3. In a pattern, `*` stands for exactly one word, and `#` for any number of words,
also for none. An empty routing key has no words. `a..b` has three words, and one of them is empty.

The patterns are kept in a trie, word by word. A lookup follows all paths at once, like an NFA, so it takes at most
words times nodes steps. Backtracking would be exponential in the number of `#`.
"""

from collections.abc import Collection, Sequence
from typing import Generic, TypeVar

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingT, ExchangeType
from node.broker.exchanges.routable import RoutableMessage

T = TypeVar("T")


class Topic(ExchangeType[BindingT], name="topic"):
    __slots__ = ("trie",)

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self.trie: TopicTrie[BindingT] = TopicTrie()

    def add(self, binding: BindingT) -> None:
        self.trie.add(binding.routing_key, binding.uid, binding)

    def remove(self, binding: BindingT) -> None:
        self.trie.remove(binding.routing_key, binding.uid)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        """The bindings whose pattern matches one of the routing keys, each once."""
        nodes = dict.fromkeys([node for key in routing_keys for node in self._reached(key)])
        return [binding for node in nodes for binding in node.bound.values()]

    def _reached(self, routing_key: str) -> Collection["TrieNode[BindingT]"]:
        return self.trie.reached(routing_key)


class TrieNode(Generic[T]):
    __slots__ = ("bound", "children", "is_hash")

    def __init__(self, *, is_hash: bool = False) -> None:
        self.children: dict[str, TrieNode[T]] = {}
        self.bound: dict[int, T] = {}
        self.is_hash = is_hash


class TopicTrie(Generic[T]):
    __slots__ = ("root",)

    def __init__(self) -> None:
        self.root: TrieNode[T] = TrieNode()

    def add(self, pattern: str, uid: int, bound: T) -> None:
        """Bind `bound` to a pattern. `remove` finds it by `uid`."""
        node = self.root
        for word in split_words(pattern):
            child = node.children.get(word)
            if child is None:
                child = node.children[word] = TrieNode(is_hash=word == "#")
            node = child
        node.bound[uid] = bound

    def remove(self, pattern: str, uid: int) -> None:
        """Undo `add`, and prune the nodes that become empty."""
        path: list[tuple[TrieNode[T], str]] = []
        node = self.root
        for word in split_words(pattern):
            path.append((node, word))
            node = node.children[word]
        del node.bound[uid]
        for parent, word in reversed(path):
            child = parent.children[word]
            if child.bound or child.children:
                break
            del parent.children[word]

    def reached(self, routing_key: str) -> Collection[TrieNode[T]]:
        """The nodes of all patterns that match the routing key."""
        reached: dict[TrieNode[T], None] = {}
        _reach(reached, self.root)
        for word in split_words(routing_key):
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
        return reached


def split_words(key: str) -> list[str]:
    return key.split(".") if key else []


def _reach(reached: dict[TrieNode[T], None], node: TrieNode[T] | None) -> None:
    """Add a node to the reached ones. If `#` follows, add that node too, because `#` needs no word."""
    while node is not None and node not in reached:
        reached[node] = None
        node = node.children.get("#")
