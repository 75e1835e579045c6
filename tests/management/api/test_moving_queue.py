"""While a queue moves between shards, the API answers as it does before and after."""

from collections.abc import Iterator
from functools import partial
from unittest.mock import patch

import pytest

from node.broker.metadata import changes
from node.control.queue_moves.copy_sender import CopySender
from node.session.pending_requests import Script
from tests.management.api.resources.topology.moves import COUNT, QUEUE, Site
from tests.management.api.simulated import SimulatedApi, apis_of
from tests.node.parts import pressure_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.moving import begin, is_at_rest, with_queue
from tests.sim.steps import record_of, step, until, wait


def with_consumer(nodes: int) -> tuple[SimCluster, dict[int, SimulatedApi]]:
    cluster, client = with_queue(nodes)
    cluster.cores[1].submit(0, changes.add_user(0, "guest", b"", b"", ("administrator",)))
    cluster.cores[1].submit(0, changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"))
    client.amqp.consume(1, "q", no_ack=True)
    client.amqp.publish(1, "", "q", b"one")
    step(cluster, client, 1000)
    return cluster, apis_of(cluster)


def listed(api: SimulatedApi) -> tuple[int, float, int]:
    (queue,) = api("GET", "queues").json
    return queue["consumers"], queue["consumer_capacity"], queue["books"]["received"]


@pytest.mark.parametrize("nodes", [3, pytest.param(5, marks=pytest.mark.long)])
def test_queue_keeps_its_consumers_and_its_books_in_each_step(nodes: int) -> None:
    cluster, apis = with_consumer(nodes)
    for _ in range(2):
        _, target = begin(cluster)
        while record_of(cluster).group != target or not is_at_rest(cluster):
            assert [listed(api) for api in apis.values()] == [(1, 1.0, 1)] * nodes
            cluster.world.run(until_ms=cluster.world.now_ms + 1)


STREAM = {"x-queue-type": "stream"}
MESSAGES = f"{QUEUE}/messages"


def moments(site: Site) -> Iterator[None]:
    """Two moves. The first lingers when no shard serves the queue, and the second when both have it."""
    finish, uid = CopySender.finish, record_of(site.cluster).uid

    def linger(sender: CopySender, move: int) -> Script:
        yield from sender._job.sleep(150)
        yield from finish(sender, move)
        yield from sender._job.sleep(150)

    with patch.object(CopySender, "finish", linger):
        for is_imported in (False, True):
            source, target = [site.api.core.shards[group] for group in begin(site.cluster)]
            until(site.cluster, partial(target.has_queue if is_imported else source.is_sealed, uid))
            yield
            site.rest()


@pytest.mark.parametrize(
    "arguments", [{}, pytest.param(STREAM, marks=pytest.mark.long)], ids=["queue", "stream"]
)
def test_statistics_count_a_backlog_once_at_each_moment(arguments: dict[str, str]) -> None:
    def read() -> list[object]:
        totals, queue = site.api("GET", "overview").json["queue_totals"], site.api("GET", QUEUE).json
        stream = queue.get("stream")
        return [totals["messages"], queue["messages"], queue.get("head_message_timestamp"), stream]

    site = Site(arguments)
    before = read()
    wait(site.cluster, 1_000)
    for _ in moments(site):
        assert read() == before
    assert read() == before


def test_browsing_and_changing_reach_the_queue_at_each_moment() -> None:
    site = Site()
    for _ in moments(site):
        assert len(site.api("GET", f"{MESSAGES}?truncate=0").json["messages"]) == COUNT
    for _ in moments(site):
        assert site.api("POST", f"{MESSAGES}/delete", {"all": True, "limit": 1}).json["deleted"] == 1


@pytest.mark.parametrize("is_change", [False, True])
def test_request_that_a_move_overtakes_begins_again(is_change: bool) -> None:
    site = Site()
    query_queue = site.api.node.changes.query_queue

    async def query_and_move(record):
        await query_queue(record)
        if record.group == site.source:
            begin(site.cluster)
            until(site.cluster, lambda: record.uid not in site.api.core.shards[site.source].stored_queues())

    with patch.object(site.api.node.changes, "query_queue", query_and_move):
        if is_change:
            assert site.api("POST", f"{MESSAGES}/delete", {"all": True}).json["deleted"] == COUNT
        else:
            assert len(site.api("GET", MESSAGES).json["messages"]) == COUNT


def test_readers_of_a_stream_are_set_and_listed_at_each_moment() -> None:
    site = Site(STREAM)
    for offset, _ in enumerate(moments(site)):
        assert site.api("PUT", f"{QUEUE}/readers/r", {"offset": offset}).json == {"offset": offset}
    for _ in moments(site):
        assert [each["offset"] for each in site.api("GET", f"{QUEUE}/readers").json] == [offset]


@pytest.mark.parametrize("quota", [750 * COUNT, 1500 * COUNT])
def test_move_neither_fills_a_vhost_nor_frees_it(quota: int) -> None:
    site = Site(nodes=5)
    site.api("PUT", "vhost-limits/%2F/max-stored-bytes", {"value": quota})
    wait(site.cluster, 1_500)
    for _ in range(2):
        begin(site.cluster)
        for _ in range(30):
            wait(site.cluster, 50)
            for core in site.cluster.cores.values():
                assert bool(pressure_of(core).full_vhosts) == (quota < 1000 * COUNT)
