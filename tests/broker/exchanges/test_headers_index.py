"""The index of a headers exchange finds what a comparison with every binding finds, without making that comparison."""

import random
from types import SimpleNamespace
from typing import Any

from node.broker.argument_tables import decode_table, encode_table
from node.broker.exchanges.headers import X_MATCH_MODES, Headers, HeadersPattern
from node.broker.exchanges.routable import DecodedMessage
from node.message.field_types import Decimal, Long
from node.message.properties import BasicProperties
from tests.counting import counted

VALUES = [None, True, 1, Long(1), 1.0, 2, "1", b"1", float("nan"), Decimal(0, 1), [1], {"a": 1}]


def binding(uid: int, arguments: dict[str, Any]) -> Any:
    return SimpleNamespace(uid=uid, arguments=encode_table(arguments))


def match(exchange: Headers, headers: dict[str, Any]) -> list[int]:
    return [
        each.uid for each in exchange.match([""], DecodedMessage(BasicProperties(headers=headers), bytes))
    ]


def test_index_agrees_with_the_patterns_while_bindings_come_and_go() -> None:
    rng, exchange = random.Random(0), Headers({}, ())
    bound: dict[int, Any] = {}

    def table() -> dict[str, Any]:
        return {rng.choice(["a", "b", "x-c"]): rng.choice(VALUES) for _ in range(rng.randrange(4))}

    for uid in range(1000):
        bound[uid] = binding(uid, table() | {"x-match": rng.choice(X_MATCH_MODES)})
        exchange.add(bound[uid])
        if len(bound) > 20:
            exchange.remove(bound.pop(rng.choice(list(bound))))
        headers = table()
        patterns = {uid: HeadersPattern(decode_table(each.arguments)) for uid, each in bound.items()}
        assert match(exchange, headers) == [uid for uid in bound if patterns[uid].matches(headers)]
    for each in bound.values():
        exchange.remove(each)
    assert not (exchange._root.uids or exchange._root.children)


def test_message_is_not_compared_with_every_binding() -> None:
    exchange = Headers({}, ())
    for uid in range(1000):
        exchange.add(binding(uid, {"kind": "order", "number": uid}))
    with counted() as work:
        assert match(exchange, {"kind": "order", "number": 500}) == [500]
    assert work.lines < 200


def test_message_is_not_compared_with_all_bindings_that_share_one_of_its_values() -> None:
    exchange = Headers({}, ())
    for uid in range(1000):
        exchange.add(binding(uid, dict(zip(("region", "kind", "size"), f"{uid:03}", strict=True))))
    with counted() as work:
        assert match(exchange, {"size": "7", "kind": "6", "region": "5"}) == [567]
    assert work.lines < 200


def test_void_headers_reach_each_node_once() -> None:
    """A void value and a void condition have the same place in the index."""
    exchange, names = Headers({}, ()), [f"h{number:02}" for number in range(12)]
    for uid in range(12):
        exchange.add(binding(uid, dict.fromkeys(names[: uid + 1])))
    with counted() as work:
        assert match(exchange, dict.fromkeys(names)) == list(range(12))
    assert work.lines < 1000
