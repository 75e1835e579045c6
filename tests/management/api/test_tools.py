"""What tools read: the requests of Flower, KEDA, Telegraf and others, and the values that they need."""

import resource
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest

from node.config.rabbitmq_plugins import PLUGINS_BUILT_IN
from node.management.api.responses.pagination import column_value
from node.management.stats.process import threads_max
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.node.parts import replica_at
from tests.node.single_node import SHARD

MESSAGES = ("messages", "messages_ready", "messages_unacknowledged")
STATS = tuple(f"message_stats.{each}" for each in ("ack", "deliver", "deliver_get", "publish", "redeliver"))


@pytest.fixture
def api() -> ApiDriver:
    api_client = ApiDriver()
    for name in ("jobs", "jobs.urgent", "other"):
        api_client.alone.declare(name)
    api_client.connect().publish("jobs", b"a", b"b")
    return api_client


def kinds(item: Any, columns: tuple[str, ...]) -> dict[str, type]:
    """Of which type each value is. Tools in Go take 5 for a count, and neither 5.0 nor "5"."""
    return {column: type(column_value(item, column)) for column in columns}


def test_flower_shows_the_queues_of_its_workers(api: ApiDriver) -> None:
    """With the usual address of a broker, it asks for this path."""
    jobs = api("GET", "queues/").json[0]
    assert [jobs[each] for each in ("name", *MESSAGES, "consumers")] == ["jobs", 2, 2, 0, 0]


@pytest.mark.parametrize(
    ("path", "counts"),
    [
        (
            "overview",
            (
                *(f"queue_totals.{each}" for each in MESSAGES),
                *(f"object_totals.{each}" for each in ("channels", "connections", "consumers", "exchanges", "queues")),
                *STATS,
            ),
        ),
        (
            "nodes",
            (
                *(f"{each}_{end}" for each in ("fd", "proc", "sockets") for end in ("total", "used")),
                *("uptime", "run_queue", "disk_free", "disk_free_limit", "mem_limit", "mem_used"),
            ),
        ),
        ("queues", (*MESSAGES, "consumers", *STATS)),
        ("exchanges", ("message_stats.publish_in", "message_stats.publish_out")),
        ("nodes/n1/memory", tuple(f"memory.{each}" for each in ("binary", "code", "queue_procs", "total.rss"))),
    ],
)  # fmt: skip
def test_telegraf_counts(api: ApiDriver, path: str, counts: tuple[str, ...]) -> None:
    answer = api("GET", path).json
    item = answer[0] if isinstance(answer, list) else answer
    assert kinds(item, counts) == dict.fromkeys(counts, int)


def test_clients_in_rust_find_every_part_of_the_memory(api: ApiDriver) -> None:
    """They read an answer into a structure, and fail if one number of it is missing."""
    memory = api("GET", "nodes/n1/memory").json["memory"]
    parts = ("metadata_store", "metadata_store_ets", "quorum_ets", "other_ets", "reserved_unallocated")
    assert kinds(memory, parts) == dict.fromkeys(parts, int)


def test_node_says_what_it_has_of_rabbitmq(api: ApiDriver) -> None:
    """Tools search for the version among the applications, and for what they need among the plugins."""
    (node,) = api("GET", "nodes").json
    versions = {each["name"]: each["version"] for each in node["applications"]}
    assert versions["rabbit"] == api("GET", "overview").json["rabbitmq_version"]
    assert node["enabled_plugins"] == sorted(PLUGINS_BUILT_IN), "as `rabbitmq-plugins list` has them"


def test_thread_limit_is_finite_without_an_rlimit() -> None:
    """In containers there is often none. Tools divide by this number."""
    assert threads_max(resource.RLIM_INFINITY) > len(list(Path("/proc/self/task").iterdir()))
    assert threads_max(7) == 7


def test_detailed_list_of_queues_is_the_usual_one(api: ApiDriver) -> None:
    assert api("GET", "queues/detailed").json == api("GET", "queues").json


def test_queue_without_a_leader_names_no_node(api: ApiDriver) -> None:
    """Clients in Rust take a node that is missing. If it is null, they cannot read the list."""
    raft = replica_at(api.core, SHARD).raft
    leader, raft.leader = raft.leader, 0
    queue = api("GET", "queues").json[0]
    raft.leader = leader
    assert "node" not in queue
    assert queue["leader"] is None


@pytest.mark.parametrize(
    ("of_queue", "of_consumer", "expected"),
    [
        ({}, {}, 0),
        ({"x-consumer-timeout": 5000}, {}, 5000),
        ({"x-consumer-timeout": 5000}, {"x-consumer-timeout": 7000}, 7000),
    ],
)
def test_consumer_says_how_long_it_may_hold_a_message(
    of_queue: dict[str, int], of_consumer: dict[str, int], expected: int
) -> None:
    """0 is: as long as it likes. Its own argument goes before that of the queue."""
    api_client = ApiDriver()
    client = api_client.connect()
    client.send(1, m.QueueDeclare(queue="q", arguments=of_queue))
    client.send(1, m.BasicConsume(queue="q", arguments=of_consumer))
    (consumer,) = api_client("GET", "consumers").json
    assert consumer["consumer_timeout"] == expected


@pytest.mark.parametrize("pattern", ["^((?!urgent|OTHER).)*$", "^jobs.*(?<!urgent)$", r"^[[:lower:]]{4}\b$"])
def test_keda_leaves_queues_out_by_lookarounds(api: ApiDriver, pattern: str) -> None:
    """The usual ways to say "all but these". Filters ignore case."""
    found = api("GET", f"queues/%2F?page=1&use_regex=true&name={quote(pattern)}").json["items"]
    assert [queue["name"] for queue in found] == ["jobs"]


def test_keda_gets_the_reason_for_a_rejected_pattern(api: ApiDriver) -> None:
    """It logs the body of the answer."""
    answer = api("GET", "queues/%2F?page=1&use_regex=true&name=%28jobs")
    assert (answer.status, answer.json["reason"]) == (400, "invalid pattern '(jobs': missing )")
