"""topic: the key of a binding is a pattern. A message follows all bindings whose pattern matches its routing key.

The rules are those of AMQP 3.1.3.3. In a pattern, `*` stands for exactly one word, and `#` for any number of words,
also for none. An empty routing key has no words. `a..b` has three words, and one of them is empty.
"""

from collections.abc import Collection, Sequence

from node.broker.argument_tables import Arguments
from node.broker.exchanges.exchange_type import BindingView, ExchangeType, KeyIndex, signature_of
from node.broker.exchanges.routable import RoutableMessage
from node.broker.exchanges.topic_trie import TopicTrie, TrieNode


class Topic[BindingT: BindingView](ExchangeType[BindingT], name="topic"):
    __slots__ = ("trie",)

    def __init__(self, arguments: Arguments, bindings: Collection[BindingT]) -> None:
        super().__init__(arguments, bindings)
        self.trie: TopicTrie[BindingT] = TopicTrie()

    def add(self, binding: BindingT) -> None:
        node = self.trie.add(binding.routing_key, binding)
        node.signature = signature_of(binding.routing_key, node.bound)

    def remove(self, binding: BindingT) -> None:
        node = self.trie.remove(binding.routing_key, binding)
        node.signature = signature_of(binding.routing_key, node.bound)

    def key_indexes(self) -> tuple[KeyIndex, ...] | None:
        return (self.trie,)

    def match(self, routing_keys: Sequence[str], message: RoutableMessage) -> Collection[BindingT]:
        """The bindings whose pattern matches one of the routing keys, each once."""
        return [binding for node in self._reached(routing_keys) for binding in node.bound]

    def last_visit_count(self) -> int:
        return self.trie.visit_count

    def _reached(self, routing_keys: Sequence[str]) -> Collection[TrieNode[BindingT]]:
        return self.trie.reached(*routing_keys)
