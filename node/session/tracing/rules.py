"""Rules that choose messages to trace, each until its end. They are the broker's own runtime parameters."""

from functools import lru_cache
from operator import itemgetter
from typing import Final, NamedTuple

from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.metadata.machine import MetadataMachine
from node.broker.metadata.policies.parameter import TRACE_RULE_COMPONENT

CACHED_MATCHERS_MAX: Final = 64
"""So many stay built."""


class Rule(NamedTuple):
    """`exchange`: None stands for all. `routing_key`: a pattern, as in a binding to a topic exchange."""

    vhost: str
    name: str
    exchange: str | None
    routing_key: str
    until_ms: int
    user: str


class Matcher:
    """The rules of a vhost in one trie, so that a key is looked up once."""

    def __init__(self, rules: tuple[Rule, ...]) -> None:
        self._exchanges_by_pattern = TopicTrie[str | None]()
        for rule in rules:
            self._exchanges_by_pattern.add(rule.routing_key, rule.exchange)

    def matches(self, exchange: str, routing_key: str) -> bool:
        nodes = self._exchanges_by_pattern.reached(routing_key)
        return any(wanted in (None, exchange) for node in nodes for wanted in node.bound)


matcher_of: Final = lru_cache(CACHED_MATCHERS_MAX)(Matcher)


def stored_rules(metadata: MetadataMachine) -> dict[str, Rule]:
    """By the names of their parameters. Those that have ended stay until the next one is added."""
    return {
        each.name: Rule(*itemgetter(*Rule._fields)(each.value))
        for each in metadata.parameters.of_components((TRACE_RULE_COMPONENT,))
        if not each.vhost
    }
