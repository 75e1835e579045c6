"""Where messages would go, and what is bound to what, over HTTP."""

from random import Random
from typing import Any

import pytest

from node.broker.metadata import changes
from node.management.api.resources.topology.route_trace import SCAN_BATCH
from tests.management.api.client import ApiDriver

MESSAGE = {"properties": {}, "routing_key": "k", "payload": "", "payload_encoding": "string"}


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    for name in ("jobs", "letters", "<b>"):
        api_client.alone.declare(name)
    return api_client


def bind(api: ApiDriver, source: str, target: str, key: str = "", **arguments: Any) -> None:
    body = {"routing_key": key, "arguments": arguments}
    assert api("POST", f"bindings/%2F/e/{source}/{target}", body).status == 201


def test_route_is_that_of_the_broker_and_publishes_nothing(api: ApiDriver) -> None:
    """By headers, with their types, and from exchange to exchange."""
    bind(api, "amq.headers", "e/amq.topic", kind=1)
    bind(api, "amq.headers", "q/letters", kind="1")
    bind(api, "amq.topic", "q/jobs", "a.*")
    body = {"routing_key": "a.b", "properties": {"headers": {"kind": 1}}}
    answer = api("POST", "exchanges/%2F/amq.headers/route", body)
    assert answer.status == 200
    assert (answer.json["queues"], answer.json["queue_count"]) == (["jobs"], 1)
    assert [(one["source"], one["destination"]) for one in answer.json["bindings"]] == [
        ("amq.headers", "amq.topic"), ("amq.topic", "jobs"),
    ]  # fmt: skip
    assert api("GET", "queues/%2F/jobs").json["messages"] == 0


def test_route_includes_cc_routing_keys(api: ApiDriver) -> None:
    body = {"routing_key": "jobs", "properties": {"headers": {"BCC": ["letters"]}}}
    assert api("POST", "exchanges/%2F/amq.default/route", body).json["queues"] == ["jobs", "letters"]


def test_route_names_the_alternate_exchange(api: ApiDriver) -> None:
    api("PUT", "exchanges/%2F/x", {"arguments": {"alternate-exchange": "amq.fanout"}})
    bind(api, "amq.fanout", "q/jobs")
    answer = api("POST", "exchanges/%2F/x/route").json
    assert (answer["queues"], answer["alternates"]) == (
        ["jobs"],
        [{"source": "x", "destination": "amq.fanout"}],
    )


@pytest.mark.parametrize(
    ("exchange", "body", "status"),
    [
        ("none", {}, 404),
        ("amq.direct", {"routing_key": 1}, 400),
        ("amq.direct", {"properties": {"headers": {"CC": "text"}}}, 400),
        ("amq.direct", {"properties": {"priority": 1 << 70}}, 400),
    ],
)
def test_invalid_route_request_is_rejected(
    api: ApiDriver, exchange: str, body: dict[str, Any], status: int
) -> None:
    assert api("POST", f"exchanges/%2F/{exchange}/route", body).status == status


def test_publish_names_the_queues_unless_routing_is_random(api: ApiDriver) -> None:
    message = {"properties": {}, "routing_key": "k", "payload": "", "payload_encoding": "string"}
    bind(api, "amq.fanout", "q/jobs")
    bind(api, "amq.fanout", "q/letters")
    answer = api("POST", "exchanges/%2F/amq.fanout/publish", message)
    assert answer.json == {"routed": True, "queues": ["jobs", "letters"]}
    assert api("POST", "exchanges/%2F/amq.topic/publish", message).json == {"routed": False, "queues": []}
    api("PUT", "exchanges/%2F/r", {"type": "x-random"})
    bind(api, "r", "q/jobs")
    assert api("POST", "exchanges/%2F/r/publish", message).json == {"routed": True}


def test_internal_exchange_is_refused_with_the_reason(api: ApiDriver) -> None:
    api("PUT", "exchanges/%2F/inner", {"type": "fanout", "internal": True})
    bind(api, "inner", "q/jobs")
    for action in ("route", "publish"):
        answer = api("POST", f"exchanges/%2F/inner/{action}", MESSAGE)
        assert (answer.status, answer.json["reason"]) == (
            400,
            "cannot publish to internal exchange 'inner' in vhost '/'",
        )


def test_random_route_has_the_bindings_of_its_queue(api: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(api.view, "random_bytes", Random(1).randbytes)
    api("PUT", "exchanges/%2F/r", {"type": "x-random"})
    bind(api, "r", "q/jobs")
    bind(api, "r", "q/letters")
    answers = [api("POST", "exchanges/%2F/r/route").json for _ in range(40)]
    ways = {(each["queues"][0], each["bindings"][0]["destination"]) for each in answers}
    assert ways == {("jobs", "jobs"), ("letters", "letters")}


@pytest.mark.parametrize(
    ("lengths_max", "reason"),
    [
        ({"a": 0}, "queue 'a' is full and rejected the message; no queue has it"),
        (
            {"a": 0, "b": 5, "c": 0, "d": 5},
            (
                "queues 'a', 'c' are full and rejected the message; "
                "it has reached queues 'b', 'd', where a retry would double it"
            ),
        ),
    ],
)
def test_rejected_publish_says_who_is_full_and_who_has_it(
    api: ApiDriver, lengths_max: dict[str, int], reason: str
) -> None:
    for name, length_max in lengths_max.items():
        arguments = {"x-max-length": length_max, "x-overflow": "reject-publish"}
        api("PUT", f"queues/%2F/{name}", {"durable": True, "arguments": arguments})
        bind(api, "amq.fanout", f"q/{name}")
    answer = api("POST", "exchanges/%2F/amq.fanout/publish", MESSAGE)
    assert (answer.status, answer.json["reason"]) == (400, reason)
    for name, length_max in lengths_max.items():
        assert api("GET", f"queues/%2F/{name}").json["messages"] == min(length_max, 1)


def test_topology_has_exchanges_with_only_an_alternate_one(api: ApiDriver) -> None:
    api("PUT", "exchanges/%2F/lone", {})
    api("PUT", "policies/%2F/p", {"pattern": "^lone$", "definition": {"alternate-exchange": "amq.fanout"}})
    lone = [{"name": "lone", "type": "direct", "alternate": "amq.fanout"}]
    path = "vhosts/%2F/topology"
    found = [
        api("GET", path + query).json["exchanges"] for query in ("", "?text=LON", "?text=x", "?queue=jobs")
    ]
    assert found == [lone, lone, [], []]
    bind(api, "amq.topic", "e/amq.fanout")
    bind(api, "amq.fanout", "e/amq.direct")
    assert api("GET", f"{path}?exchange=amq.fanout").json["sources"] == ["amq.topic", "lone"]
    assert api("GET", f"{path}?exchange=lone").json["sources"] == []


def keys(answer: Any) -> list[str]:
    return [one["routing_key"] for one in answer["bindings"]]


def test_topology_is_found_by_neighbour_and_by_text(api: ApiDriver) -> None:
    """The name of the neighbour itself is in all of its bindings, so it does not count."""
    bind(api, "amq.topic", "q/jobs", "one")
    bind(api, "amq.topic", "q/%3Cb%3E", "two")
    bind(api, "amq.fanout", "e/amq.topic", "three")
    path = "vhosts/%2F/topology"
    assert keys(api("GET", path).json) == ["three", "one", "two"]
    assert keys(api("GET", f"{path}?text=JOB").json) == ["one"]
    assert keys(api("GET", f"{path}?queue=jobs").json) == ["one"]
    assert keys(api("GET", f"{path}?exchange=amq.topic&text=t").json) == ["two", "three"]
    assert api("GET", f"{path}?exchange=amq.fanout").json["exchanges"] == [
        {"name": "amq.fanout", "type": "fanout", "alternate": None},
        {"name": "amq.topic", "type": "topic", "alternate": None},
    ]


def test_large_topology_is_truncated_and_says_so(api: ApiDriver) -> None:
    """The last binding is found, too."""
    for number in range(SCAN_BATCH + 1):
        api.core.submit(0, changes.bind_queue(0, "/", "jobs", "amq.topic", f"{number}.", {}, 0))
    api.alone.turn()
    first = api("GET", "vhosts/%2F/topology?count=2").json
    assert (keys(first), first["truncated"]) == (["0.", "1."], True)
    last = api("GET", f"vhosts/%2F/topology?text={SCAN_BATCH}.&count=1").json
    assert (keys(last), last["truncated"]) == ([f"{SCAN_BATCH}."], False)
    everything = api("GET", "vhosts/%2F/topology/bindings?exchange=amq.topic").json
    assert keys({"bindings": everything}) == [f"{number}." for number in range(SCAN_BATCH + 1)]
