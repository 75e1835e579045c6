"""The summaries for a terminal, in states that are hard to bring about in a real cluster."""

import json
from typing import Any

import pytest

from node.cli.output import wrap
from node.cli.queue_summary import summarize_queue
from node.cli.status_summary import summarize_status
from tests.cli.http_peer import Peer, peer
from tests.cli.statuses import STATUS, alarm, three_nodes
from tests.cli.terminal import run_in_terminal
from tests.management.api.client import ApiDriver

__all__ = ["peer"]


@pytest.fixture(autouse=True)
def _columns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")


def test_terminal_gets_the_gravest_alarm_first_and_an_outage_once(peer: type[Peer]) -> None:
    alarms = [alarm("scrub"), alarm("nodes_down", "n2"), alarm("no_leader", "n2"), alarm("disk")]
    peer.responses.append((200, json.dumps(STATUS | {"alarms": alarms})))
    lines = run_in_terminal("status").partition("\n\n")[0].splitlines()
    assert [line.partition(",")[0] for line in lines] == ["ALARM nodes_down", "ALARM disk", "Alarm scrub"]
    assert lines[0].endswith(r": do this\x1b")


@pytest.mark.parametrize(
    ("fields", "first_line"),
    [
        ({}, "All is well: n1 reports no alarm."),
        ({"is_ready": False}, "n1 is not ready for clients."),
        (
            {"shards": [{"leader": None}, {"leader": "n1"}]},
            "1 of 2 shards have no leader, so their clients wait.",
        ),
        (
            {"members": [STATUS["members"][0] | {"processes": [{"name": "n1/2", "is_up": False}]}]},
            "n1/2 is down.",
        ),
    ],
)
def test_all_is_not_well_before_an_alarm_is_raised(fields: dict[str, Any], first_line: str) -> None:
    assert summarize_status(STATUS | fields).splitlines()[0] == first_line


def test_alarm_of_any_node_is_shown_once_with_its_nodes() -> None:
    shared = [alarm("nodes_down", "n4"), alarm("few_replicas")]
    peers = {"n2": shared, "n2+2": [alarm("certificate")], "n3": [*shared, alarm("certificate")]}
    lines = summarize_status(three_nodes(**peers) | {"alarms": shared}).partition("\n\n")[0].splitlines()
    assert [line.partition(", for ")[0] for line in lines] == [
        "ALARM nodes_down",
        "ALARM certificate on n2, n3",
        "Alarm few_replicas on n1, n2, n3",
    ]


def test_all_is_well_only_if_all_nodes_have_answered() -> None:
    assert summarize_status(three_nodes(n2=[], n3=[])).startswith("All is well: all 3 nodes are up, and none")
    assert summarize_status(three_nodes(n2=[])).startswith("n3 has not answered")


def test_status_lists_the_queues_out_of_reach_and_then_the_longest() -> None:
    queues = [
        {"name": f"q{n}", "vhost": "/", "ready": n or None, "unacked": 0, "consumers": 0} for n in range(30)
    ]
    summary = summarize_status(STATUS | {"queues": queues, "queue_count": 5000})
    assert [line.split()[0] for line in summary.splitlines() if line.startswith("q")][:3] == [
        "q0",
        "q29",
        "q28",
    ]
    assert "the longest of the first 30 of 5,000 queues" in summary


def test_node_that_waits_for_its_cluster_claims_nothing_about_it() -> None:
    summary = summarize_status(
        STATUS | {"is_ready": False, "failures_tolerated": 0, "members": STATUS["members"] * 2}
    )
    assert "queues" not in summary


def test_a_command_is_never_broken() -> None:
    assert "`warren queues keys a-b --by c`" in wrap("word " * 14 + "`warren queues keys a-b --by c`")


@pytest.mark.parametrize(
    ("arguments", "texts"),
    [
        (
            {"x-queue-type": "stream", "x-max-age": "7D"},
            ["Stream jobs in /", "Offsets 0 to 2", "max-age = 7 days"],
        ),
        ({"x-max-length": 1}, ["1 ready", "Lost 2 "]),
        ({"x-max-length": 1, "x-dead-letter-exchange": "amq.fanout"}, ["Dead letters 2 "]),
        ({"x-max-unacked": 1}, ["Held back it has no consumer"]),
        ({"x-max-length": 5, "max-length": 9}, ["max-length = 5 (declared)", "No effect max-length = 9: "]),
    ],
)
def test_queue_summary_has_what_is_special_about_it(arguments: dict[str, Any], texts: list[str]) -> None:
    api = ApiDriver()
    api("PUT", "queues/%2F/jobs", {"durable": True, "arguments": arguments})
    api.connect().publish("jobs", b"1", b"2", b"3")
    summary = " ".join(summarize_queue(api("GET", "queues/%2F/jobs").json).split())
    assert [text for text in texts if text not in summary] == [], summary


def test_queue_out_of_reach_has_no_numbers() -> None:
    queue = {"name": "jobs", "vhost": "/", "type": "quorum", "state": "down", "shard": 1, "leader": None}
    summary = summarize_queue(queue | {"members": ["n2"], "online": []})
    assert "n2 (DOWN); shard 1, without a leader" in summary
    assert "Messages" not in summary
