"""The query that reads one tap at each node (node/session/monitoring/taps.py), and the selection of its messages."""

from base64 import b64encode
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any, Final

from cluster.types import Query
from node.broker.exchanges.topic_trie import TopicTrie
from node.broker.topics.names import matches, topic_of
from node.errors import ResourceError
from node.management.actions import NodeActions
from node.session.monitoring.taps import BODY_BYTES_DEFAULT, COPIES_DEFAULT, TapRoom, Target

CACHED_KEYS_MAX: Final = 256
"""Routing keys for which a tap remembers whether they match."""


class ReadTap(Query, about="tap"):
    """`pattern` is a topic filter if `is_topic`, and otherwise the key of a binding to a topic exchange.

    `copies` and `body_bytes` are the `TapRoom` until the next read. With `is_last` the tap ends.

    The first row has the name of the node, and either `refused` with a reason, or `skipped` and `is_new`. Each further
    row is a `Copy` as a list: time, routing key, content header and body in base64, size of the body, is routed.
    """

    user: str
    tap_id: str
    vhost: str
    exchange: str
    pattern: str
    is_topic: bool
    copies: int = COPIES_DEFAULT
    body_bytes: int = BODY_BYTES_DEFAULT
    is_last: bool = False


def answer_tap(name: str, actions: NodeActions, query: ReadTap) -> Iterator[Any]:
    is_wanted = partial(_matches_topic, query.pattern) if query.is_topic else _key_matcher(query.pattern)
    target = Target(query.vhost, query.exchange, (query.pattern, query.is_topic), is_wanted)
    room = None if query.is_last else TapRoom(query.copies, query.body_bytes)
    try:
        copies, skipped, is_new = actions.read_tap(query.user, query.tap_id, target, room)
    except ResourceError as error:
        yield {"node": name, "refused": error.text}
        return
    yield {"node": name, "skipped": skipped, "is_new": is_new}
    for at_ms, record, body_bytes, is_routed in copies:
        header, body = b64encode(record.header).decode(), b64encode(record.body).decode()
        yield [at_ms, record.routing_key, header, body, body_bytes, is_routed]


def _matches_topic(topic_filter: str, routing_key: str, topic: str) -> bool:
    return matches(topic_filter, topic or topic_of(routing_key))


def _key_matcher(pattern: str) -> Callable[[str, str], bool]:
    trie = TopicTrie[None]()
    trie.add(pattern, None)

    @lru_cache(CACHED_KEYS_MAX)
    def is_bound(routing_key: str) -> bool:
        return any(node.bound for node in trie.reached(routing_key))

    return lambda routing_key, _topic: pattern == "#" or is_bound(routing_key)
