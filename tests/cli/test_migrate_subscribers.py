"""Which bindings the relay of a migration gets on the old broker."""

from typing import Any

import pytest

from node.cli.migrate.subscribers import TOPIC_KEYS_MAX, Route, Side, may_take_more, wanted_routes


def binding(source: str, destination: str, key: str = "", kind: str = "queue") -> dict[str, Any]:
    return {"source": source, "destination": destination, "destination_type": kind, "routing_key": key}


def wanted(old: Side, new: Side, kind: str = "topic", **fields: Any) -> list[tuple[str, str]]:
    exchanges = {name: {"type": kind, **fields} for name in ("prices", "all")}
    return [each[:2] for each in wanted_routes(old=old, new=new, exchanges=exchanges, relay="relay")]


def test_relay_is_bound_like_the_subscribers_of_both_brokers_and_like_no_other_queue() -> None:
    old = Side(
        {"a"}, [binding("prices", "a", "old"), binding("prices", "durable", "#"), binding("", "a", "a")]
    )
    new = Side({"b"}, [binding("prices", "b", "new"), binding("unknown", "b")], [Route("all", "mqtt")])
    assert wanted(old, new) == [("all", "mqtt"), ("prices", "new"), ("prices", "old")]


def test_bindings_between_exchanges_count_where_the_old_broker_lacks_them() -> None:
    shared = binding("all", "prices", "#", "exchange")
    ring = [binding("prices", "own", "eur", "exchange"), binding("own", "own", "", "exchange")]
    new = Side({"mine"}, [binding("own", "mine"), shared, *ring])
    assert wanted(Side((), [shared]), new) == [("prices", "eur")]
    assert wanted(Side(), new) == [("prices", "eur"), ("all", "#")]


@pytest.mark.parametrize("fields", [{}, {"arguments": {"x-delayed-type": "x-random"}}])
def test_relay_takes_no_share_away_from_the_queues_of_an_exchange_that_picks_one(fields: Any) -> None:
    new, kind = Side({"mine"}, [binding("prices", "mine", "1")]), "x-consistent-hash"
    assert wanted(Side((), [binding("prices", "durable", "1")]), new, kind, **fields) == []
    assert wanted(Side((), [binding("prices", "relay", "1")]), new, kind, **fields) == [("prices", "1")]


def test_fleet_takes_one_binding_unless_that_would_starve_an_alternate_exchange() -> None:
    new = Side({"mine"}, [binding("prices", "mine", str(each)) for each in range(TOPIC_KEYS_MAX + 1)])
    assert wanted(Side(), new) == [("prices", "#")]
    assert len(wanted(Side(), new, arguments={"alternate-exchange": "rest"})) == TOPIC_KEYS_MAX + 1
    assert not may_take_more({"policy": "which may name one"})
