"""x-rtopic: the routing key of a message is a pattern. The message follows all bindings whose key matches this pattern.

So the publisher chooses among the queues. In a topic exchange it is the other way round: there the bindings have the
patterns. The rules for patterns are the same.
"""

from collections.abc import Collection

from node.broker.exchanges.exchange_type import BindingT
from node.broker.exchanges.topic import Topic
from node.broker.exchanges.topic_trie import TopicTrie, TrieNode, split_words
from node.broker.version import Behaviour


class ReverseTopic(Topic[BindingT], name="x-rtopic", since=Behaviour.RELEASE_0_3):
    __slots__ = ()

    def key_indexes(self) -> None:
        """The trie is searched the other way round."""

    def _reached(self, routing_key: str) -> Collection[TrieNode[BindingT]]:
        return _matching(self.trie, routing_key)


def _matching(trie: TopicTrie[BindingT], pattern: str) -> Collection[TrieNode[BindingT]]:
    """Follow the pattern word by word, and keep all nodes of the trie that the words so far can reach."""
    reached = {trie.root: None}
    previous_word = ""
    for word in split_words(pattern):
        following: dict[TrieNode[BindingT], None] = {}
        if word == "#":
            if previous_word == "#":
                continue  # all nodes below are reached already
            for node in reached:
                _add_subtree(following, node)
        elif word == "*":
            for node in reached:
                following.update(dict.fromkeys(node.children.values()))
        else:
            following = {node.children[word]: None for node in reached if word in node.children}
        reached, previous_word = following, word
    return reached


def _add_subtree(reached: dict[TrieNode[BindingT], None], top: TrieNode[BindingT]) -> None:
    work = [top]
    while work:
        node = work.pop()
        if node not in reached:
            reached[node] = None
            work.extend(node.children.values())
