"""x-rtopic: the routing key of a message is a pattern. The message follows all bindings whose key matches this pattern.

So the publisher chooses among the queues. In a topic exchange it is the other way round: there the bindings have the
patterns. The rules for patterns are the same.
"""

from collections.abc import Collection, Sequence
from itertools import pairwise

from node.broker.exchanges.exchange_type import BindingView
from node.broker.exchanges.topic import Topic
from node.broker.exchanges.topic_trie import TrieNode, key_masks, split_words
from node.broker.version import Behaviour


class ReverseTopic[BindingT: BindingView](Topic[BindingT], name="x-rtopic", since=Behaviour.RELEASE_0_3):
    __slots__ = ()

    def key_indexes(self) -> None:
        """The trie is searched the other way round."""

    def _reached(self, routing_keys: Sequence[str]) -> Collection[TrieNode[BindingT]]:
        """Visit each node at most once, with all positions in the patterns that its key can lead to."""
        reached: dict[TrieNode[BindingT], None] = {}
        self.trie.visit_count = 0
        for masks, starts, ends in key_masks(map(_without_repeated_hashes, routing_keys)):
            stars, hashes = masks.pop("*", 0), masks.pop("#", 0)
            work = [(self.trie.root, starts)]
            while work:
                node, positions = work.pop()
                self.trie.visit_count += 1
                at_hashes = positions & hashes
                positions |= at_hashes << 1  # `#` needs no word
                if positions & ends:
                    reached[node] = None
                after_any_word = at_hashes | (positions & stars) << 1
                children = node.children
                for word in children if after_any_word or len(children) <= len(masks) else masks:
                    following = after_any_word | (positions & masks.get(word, 0)) << 1
                    if following and word in children:
                        work.append((children[word], following))
        return reached


def _without_repeated_hashes(pattern: str) -> str:
    """`#.#` means the same as `#`."""
    if "#.#" not in pattern:
        return pattern
    return ".".join(
        [word for before, word in pairwise(["", *split_words(pattern)]) if not before == word == "#"]
    )
