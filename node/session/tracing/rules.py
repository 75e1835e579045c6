"""Rules that choose messages to follow, each until its end. They are the broker's own runtime parameters."""

from functools import lru_cache
from typing import Final, NamedTuple

from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.metadata.machine import MetadataMachine

COMPONENT: Final = "trace_rule"
"""Its parameters have no vhost, so no client lists or writes them, and definitions leave them out."""


class Rule(NamedTuple):
    """`exchange`: None stands for all. `routing_key`: a pattern, as in a binding to a topic exchange."""

    vhost: str
    name: str
    exchange: str | None
    routing_key: str
    until_ms: int
    user: str

    def matches(self, exchange: str, routing_key: str) -> bool:
        return self.exchange in (None, exchange) and _is_bound(self.routing_key, routing_key)


def stored_rules(metadata: MetadataMachine) -> dict[str, Rule]:
    """By the names of their parameters. Those that have ended stay until the next one is added."""
    return {
        each.name: Rule(*each.value[: len(Rule._fields)])
        for each in metadata.parameters.of_components((COMPONENT,))
        if not each.vhost
    }


@lru_cache(1024)
def _is_bound(pattern: str, routing_key: str) -> bool:
    trie = TopicTrie[None]()
    trie.add(pattern, 0, None)
    return any(node.bound for node in trie.reached(routing_key))
