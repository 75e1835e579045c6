"""Where messages would go, and what is bound to what, over HTTP."""

from typing import Any

import pytest

from node.broker.metadata import changes
from node.management.api.resources.topology.route_trace import SCAN_BATCH
from tests.management.api.client import Asking


@pytest.fixture
def ask() -> Asking:
    asking = Asking()
    for name in ("jobs", "letters", "<b>"):
        asking.alone.declare(name)
    return asking


def bind(ask: Asking, source: str, target: str, key: str = "", **arguments: Any) -> None:
    body = {"routing_key": key, "arguments": arguments}
    assert ask("POST", f"bindings/%2F/e/{source}/{target}", body).status == 201


def test_route_is_that_of_the_broker_and_publishes_nothing(ask: Asking) -> None:
    """By headers, with their types, and from exchange to exchange."""
    bind(ask, "amq.headers", "e/amq.topic", kind=1)
    bind(ask, "amq.headers", "q/letters", kind="1")
    bind(ask, "amq.topic", "q/jobs", "a.*")
    body = {"routing_key": "a.b", "properties": {"headers": {"kind": 1}}}
    answer = ask("POST", "exchanges/%2F/amq.headers/route", body)
    assert answer.status == 200
    assert (answer.json["queues"], answer.json["queue_count"]) == (["jobs"], 1)
    assert [(one["source"], one["destination"]) for one in answer.json["bindings"]] == [
        ("amq.headers", "amq.topic"), ("amq.topic", "jobs"),
    ]  # fmt: skip
    assert ask("GET", "queues/%2F/jobs").json["messages"] == 0


def test_route_counts_further_routing_keys(ask: Asking) -> None:
    body = {"routing_key": "jobs", "properties": {"headers": {"BCC": ["letters"]}}}
    assert ask("POST", "exchanges/%2F/amq.default/route", body).json["queues"] == ["jobs", "letters"]


def test_route_names_the_alternate_exchange(ask: Asking) -> None:
    ask("PUT", "exchanges/%2F/x", {"arguments": {"alternate-exchange": "amq.fanout"}})
    bind(ask, "amq.fanout", "q/jobs")
    answer = ask("POST", "exchanges/%2F/x/route").json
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
def test_route_that_makes_no_sense_is_refused(
    ask: Asking, exchange: str, body: dict[str, Any], status: int
) -> None:
    assert ask("POST", f"exchanges/%2F/{exchange}/route", body).status == status


def test_publish_names_the_queues_unless_chance_has_chosen_them(ask: Asking) -> None:
    message = {"properties": {}, "routing_key": "k", "payload": "", "payload_encoding": "string"}
    bind(ask, "amq.fanout", "q/jobs")
    bind(ask, "amq.fanout", "q/letters")
    answer = ask("POST", "exchanges/%2F/amq.fanout/publish?queues=true", message)
    assert answer.json == {"routed": True, "queues": ["jobs", "letters"]}
    assert ask("POST", "exchanges/%2F/amq.fanout/publish", message).json == {"routed": True}
    assert ask("POST", "exchanges/%2F/amq.topic/publish?queues=true", message).json == {
        "routed": False,
        "queues": [],
    }
    ask("PUT", "exchanges/%2F/r", {"type": "x-random"})
    bind(ask, "r", "q/jobs")
    assert ask("POST", "exchanges/%2F/r/publish?queues=true", message).json == {"routed": True}


def keys(answer: Any) -> list[str]:
    return [one["routing_key"] for one in answer["bindings"]]


def test_topology_is_found_by_neighbour_and_by_text(ask: Asking) -> None:
    """The name of the neighbour itself is in all of its bindings, so it does not count."""
    bind(ask, "amq.topic", "q/jobs", "one")
    bind(ask, "amq.topic", "q/%3Cb%3E", "two")
    bind(ask, "amq.fanout", "e/amq.topic", "three")
    path = "vhosts/%2F/topology"
    assert keys(ask("GET", path).json) == ["three", "one", "two"]
    assert keys(ask("GET", f"{path}?text=JOB").json) == ["one"]
    assert keys(ask("GET", f"{path}?queue=jobs").json) == ["one"]
    assert keys(ask("GET", f"{path}?exchange=amq.topic&text=t").json) == ["two", "three"]
    assert ask("GET", f"{path}?exchange=amq.fanout").json["exchanges"] == [
        {"name": "amq.fanout", "type": "fanout", "alternate": None},
        {"name": "amq.topic", "type": "topic", "alternate": None},
    ]


def test_large_topology_is_cut_and_says_so(ask: Asking) -> None:
    """The last binding is found, too."""
    for number in range(SCAN_BATCH + 1):
        ask.core.submit(0, changes.bind_queue(0, "/", "jobs", "amq.topic", f"{number}.", {}, 0))
    ask.alone.turn()
    first = ask("GET", "vhosts/%2F/topology?count=2").json
    assert (keys(first), first["truncated"]) == (["0.", "1."], True)
    last = ask("GET", f"vhosts/%2F/topology?text={SCAN_BATCH}.&count=1").json
    assert (keys(last), last["truncated"]) == ([f"{SCAN_BATCH}."], False)
    everything = ask("GET", "vhosts/%2F/topology/bindings?exchange=amq.topic").json
    assert keys({"bindings": everything}) == [f"{number}." for number in range(SCAN_BATCH + 1)]
