"""A sample of a backlog names who fills it, wherever those messages wait, and leaves the queue as it is."""

from typing import Any
from urllib.parse import urlencode

import pytest

from node.management.api.resources.messages import key_sample
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver, Response

JOBS = "queues/%2F/jobs"


def _queue(counts: list[tuple[Any, int]], arguments: dict[str, Any] | None = None) -> ApiDriver:
    api = ApiDriver()
    assert api("PUT", JOBS, {"durable": True, "arguments": arguments or {}}).status == 201
    client = api.connect()
    for number, (user, count) in enumerate(counts):
        properties = BasicProperties(headers={} if user is None else {"user": user}, priority=number % 2)
        client.publish("jobs", *[b"job"] * count, properties=properties)
    return api


def _sample(api: ApiDriver, by: str = "header:user", user: str = "guest", **query: object) -> Response:
    return api("GET", f"{JOBS}/keys/sample?{urlencode({'by': by, **query})}", user=user)


def _counts(response: Response) -> dict[str, int]:
    return {row["key"]: row["sampled"] for row in response.json["keys"]}


@pytest.mark.parametrize("arguments", [{}, {"x-max-priority": 3}, {"x-fair-by": "routing-key"}])
def test_short_backlog_is_counted_exactly_and_stays_as_it_is(arguments: dict[str, Any]) -> None:
    api = _queue([("bob", 3), (7, 2), (None, 1), ("ann", 300), ("7", 2)], arguments)
    client = api.connect()
    client.send(1, m.BasicGet(queue="jobs"), m.BasicNack(delivery_tag=1, requeue=True))

    def state() -> object:
        messages = api("GET", f"{JOBS}/messages?count=500").json["messages"]
        return [(each["id"], each["redelivered"]) for each in messages], api("GET", JOBS).json["books"]

    before, sample = state(), _sample(api)
    assert list(_counts(sample).items()) == [("ann", 300), ("7", 4), ("bob", 3), ("", 1)]
    assert [sample.json[name] for name in ("sampled", "messages_ready", "header_names")] == [
        308,
        308,
        ["user"],
    ]
    assert state() == before


def test_flood_behind_many_single_messages_has_its_share() -> None:
    api = _queue([*[("ann", 1), ("bob", 1)] * 500, ("flood", 9_000)])
    for queue in [each for shard in api.view.shards.values() for each in shard.stored_queues().values()]:
        queue.base.pack()
    answer = _sample(api, count=2).json
    assert (answer["sampled"], answer["key_count"], len(answer["keys"])) == (1000, 3, 2)
    assert answer["keys"][0] == {"key": "flood", "sampled": 900, "share": 0.9, "messages_estimated": 9_000}
    assert answer["keys"][1]["sampled"] < 70  # a fixed step would find only one of the two


def test_sample_that_ends_at_its_bound_is_still_spread(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_sample, "READ_BYTES_MAX", 5_000)
    sample = _sample(_queue([("old", 1)] * 100 + [("new", 1)] * 100))
    assert 10 < sample.json["sampled"] < 100
    assert _counts(sample).keys() == {"old", "new"}


def test_routing_key_exchange_and_properties_are_keys_too() -> None:
    api = _queue([("ann", 2), ("bob", 1)])
    api.connect().publish("jobs", b"", properties=BasicProperties(app_id="shop", type="mail"))
    assert _counts(_sample(api, "routing-key")) == {"jobs": 4}
    assert _counts(_sample(api, "exchange")) == {"": 4}
    assert _counts(_sample(api, "priority")) == {"0": 2, "1": 1, "": 1}
    assert _counts(_sample(api, "type")) == {"": 3, "mail": 1}
    assert _counts(_sample(api, "app-id")) == _counts(_sample(api, "group-id")) == {"": 3, "shop": 1}


def test_long_keys_are_cut_and_stay_apart() -> None:
    keys = _sample(_queue([("x" * 9_000 + "a", 2), ("x" * 9_000 + "b", 1), (b"\xff", 1)])).json["keys"]
    assert sorted((row["key"], row["sampled"]) for row in keys) == [
        ("\\xff", 1),
        ("x" * 255, 1),
        ("x" * 255, 2),
    ]


def test_it_needs_the_right_to_read_and_good_input() -> None:
    api = _queue([])
    api.add_user("anna", "monitoring")
    api("PUT", "permissions/%2F/anna", {"configure": ".*", "write": ".*", "read": "^other$"})
    assert _sample(api, user="anna").status == 401
    assert _sample(api).json["keys"] == []
    assert {_sample(api, by).status for by in ("user", "header:", "header:" + "x" * 256, "")} == {400}
    assert {_sample(api, size=size).status for size in (0, 10_001, "many")} == {400}
    assert _sample(_queue([], {"x-queue-type": "stream"})).status == 400
