"""Long lists are right across their batches, and work grows only with what is asked for. Nothing here is timed."""

import asyncio
from typing import Any
from unittest.mock import Mock

import pytest

from node.management.api.resources.topology import queue_rows, queues
from node.management.api.responses import json_writer, pagination, sorting
from node.management.interfaces import UnansweredError
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from node.system import cooperative
from tests.counting import counted
from tests.management.api.client import ApiDriver

COUNT = 1200
ARGUMENTS: list[dict[str, Any]] = [
    {},
    {"x-max-length": 1},
    {"x-queue-type": "stream"},
    {"x-single-active-consumer": True},
]


def definitions(count: int, vhost: str, arguments: list[dict[str, Any]]) -> dict[str, Any]:
    names = [f"q{number}" for number in range(count)]
    return {
        "vhosts": [{"name": vhost}],
        "queues": [
            {"vhost": vhost, "name": name, "arguments": arguments[at % len(arguments)]}
            for at, name in enumerate(names)
        ],
        "bindings": [{"vhost": vhost, "source": "amq.fanout", "destination": name} for name in names],
    }


def varied_node() -> ApiDriver:
    api = ApiDriver()
    for vhost, count in (("z", 3), ("/", 24), ("a", 2)):
        assert api("POST", "definitions", definitions(count, vhost, ARGUMENTS)).status == 204
    api("PUT", "policies/%2F/p", {"pattern": "q1", "definition": {"max-length-bytes": 9999}})
    api("PUT", "queues/%2F/q20/pause")
    api.alone.wait(3000)
    for number in range(9):
        client = api.connect()
        client.publish(f"q{number}", *[b"m"] * (number % 3 + 1))
        if number % 4 != 2 and number > 2:
            client.send(1, m.BasicConsume(queue=f"q{number}", consumer_tag=f"c{number}"))
        client.send(1, m.QueueDeclare(queue=f"own{number}", exclusive=True))
        client.send(2, m.ChannelOpen())
    api.alone.wait(3000)
    return api


@pytest.fixture(scope="module")
def varied() -> ApiDriver:
    return varied_node()


@pytest.fixture(scope="module")
def large() -> ApiDriver:
    api = ApiDriver()
    api("POST", "definitions", definitions(COUNT, "/", [{}]))
    api.alone.wait(5000)
    api.use_real_status()
    return api


@pytest.mark.parametrize("path", ["queues", "queues?format=csv", "queues?sort=messages"])
def test_shared_parts_batches_and_chunks_change_no_byte(
    varied: ApiDriver, path: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    whole = varied("GET", path)
    monkeypatch.setattr(queue_rows, "CACHED_PARTS_MAX", 0)
    monkeypatch.setattr(pagination, "LOADED_ROWS_MAX", 4)
    monkeypatch.setattr(json_writer, "LARGE_BODY_BYTES", 100)
    monkeypatch.setattr(json_writer, "CHUNK_BYTES", 100)
    assert varied("GET", path).body == whole.body
    plain = varied("GET", path, **{"Accept-Encoding": "identity"})
    assert (plain.body, plain.headers["Content-Length"]) == (whole.body, str(len(whole.body)))
    assert "Content-Length" in whole.headers
    assert varied("HEAD", path).status == 200


@pytest.mark.parametrize("path", ["queues", "channels", "connections"])
def test_each_column_is_that_of_the_whole_row(varied: ApiDriver, path: str) -> None:
    rows = varied("GET", path).json
    for name in {name for row in rows for name in row}:
        assert varied("GET", f"{path}?columns={name}").json == [
            pagination.select_columns(row, name) for row in rows
        ]


@pytest.mark.parametrize(
    "path", ["queues?", "queues?sort=messages", "bindings?", "channels?", "vhosts/%2F/connections?"]
)
def test_pages_add_up_to_the_list(varied: ApiDriver, path: str, monkeypatch: pytest.MonkeyPatch) -> None:
    rows = varied("GET", path).json
    monkeypatch.setattr(sorting, "ROWS_PER_RUN", 12)
    for number, start in enumerate(range(0, len(rows), 5), 1):
        page = varied("GET", f"{path}&page={number}&page_size=5").json
        assert (page["items"], page["total_count"]) == (rows[start : start + 5], len(rows))


@pytest.mark.parametrize(
    ("path", "lines_max"),
    [
        ("queues", 230),
        ("queues?columns=name", 110),
        ("queues?page=1&page_size=5", 15),
        ("bindings?page=1&page_size=5", 12),
        ("overview", 18),
        ("vhosts", 12),
    ],
)
def test_lines_for_each_queue(large: ApiDriver, path: str, lines_max: int) -> None:
    """Some 8 of them are those of the request itself."""
    large("GET", path)
    with counted() as work:
        assert large("GET", path).status == 200
    assert work.lines / COUNT < lines_max


def test_small_import_does_not_look_at_other_queues(large: ApiDriver) -> None:
    with counted() as work:
        assert large("POST", "definitions", definitions(1, "/", [{}])).status == 204
    assert work.lines < 15 * COUNT


def test_recorder_does_not_look_at_queues_that_have_not_changed(large: ApiDriver) -> None:
    asyncio.run(sample(large.here, 5))
    with counted() as work:
        asyncio.run(sample(large.here, 10))
    assert work.lines < 2 * COUNT


def test_import_submits_each_batch_in_one_turn(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(cooperative, "TIME_SLICE_S", -1.0)
    api = ApiDriver()
    before = api.core.applied_index(0)

    async def run() -> None:
        importing = asyncio.create_task(api.request("POST", "definitions", definitions(50, "/", [{}])))
        while not importing.done():
            api.alone.turn()
            await asyncio.sleep(0)

    asyncio.run(run())
    assert api.core.metadata.topology.queue_count == 50
    assert api.core.applied_index(0) - before < 10


def test_list_that_fails_halfway_gets_its_status(varied: ApiDriver, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pagination, "LOADED_ROWS_MAX", 4)
    monkeypatch.setattr(json_writer, "LARGE_BODY_BYTES", 100)
    monkeypatch.setattr(queues, "check_shards_reachable", Mock(side_effect=[None, UnansweredError("lost")]))
    assert varied("GET", "queues").status == 503


def test_queues_without_a_leader_can_be_sorted_by_node(
    varied: ApiDriver, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(varied.view, "placement_of", lambda *_: (None, ["n1"]))
    assert varied("GET", "queues?sort=node").status == 200
