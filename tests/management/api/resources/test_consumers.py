"""Which consumer is stuck, and how long do messages wait? The API, the metrics and the command."""

import asyncio
from typing import Any
from urllib.parse import urlencode

import pytest
from prometheus_client.parser import text_string_to_metric_families

from node.cli.api_client import ApiClient
from node.cli.main import main
from node.management.stats.capacity import HALF_LIFE_S, sample_queues
from node.protocols.amqp091.wire import methods as m
from node.session.monitoring.stats import STUCK_MS
from tests.management.api.client import ApiDriver
from tests.management.api.without_replica import Cluster
from tests.session.client import Client
from tests.sim.cluster import SimClient


def _consumer(api: ApiDriver, name: str, count: int, user: str = "guest") -> Client:
    """It has a queue and a tag of this name, and holds one of `count` messages."""
    client = api.connect(user)
    client.send(1, m.QueueDeclare(queue=name, durable=True), m.BasicQos(prefetch_count=1))
    client.publish(name, *[b"job"] * count)
    client.send(1, m.BasicConsume(queue=name, consumer_tag=name))
    return client


@pytest.fixture
def api() -> ApiDriver:
    """One consumer in each state. The slow one has waited for its second message for three seconds."""
    api = ApiDriver()
    api.use_real_status()
    api.add_user("ann", "management", vhost="/")
    api.add_user("bob", "management")
    _consumer(api, "z-stuck", 4)
    _consumer(api, "a-idle", 0, "ann")
    api.alone.wait(STUCK_MS // 50)
    slow = _consumer(api, "m-slow", 2)
    api.alone.wait(60)
    slow.send(1, m.BasicAck(delivery_tag=1))
    _consumer(api, "b-healthy", 1).send(1, m.BasicAck(delivery_tag=1))
    return api


def _tags(rows: list[dict[str, Any]]) -> list[str]:
    return [row["consumer_tag"] for row in rows]


def test_list_is_filtered_and_sorted_by_state(api: ApiDriver) -> None:
    rows = api("GET", "consumers").json
    assert [row["state"] for row in rows] == ["idle", "healthy", "slow", "stuck"]
    assert _tags(api("GET", "consumers/%2F?sort=state").json) == _tags(rows)[::-1]
    assert _tags(api("GET", "consumers?only=slow,stuck").json) == ["m-slow", "z-stuck"]
    assert (rows[3]["client_address"], rows[3]["oldest_unacked_ms"]) == ("127.0.0.1:0", STUCK_MS + 3_000)
    refused = api("GET", "consumers?only=broken")
    assert (refused.status, "stuck, slow, healthy, idle" in refused.json["reason"]) == (400, True)


@pytest.mark.parametrize(
    "query", ["", "sort=state", "only=stuck,idle,slow", "name=L", "search=GUEST&sort=state"]
)
def test_page_needs_only_its_own_rows(api: ApiDriver, query: str) -> None:
    asked: list[int] = []
    socket_stats_of = api.here.socket_stats_of
    api.here.socket_stats_of = lambda conn: asked.append(conn) or socket_stats_of(conn)  # type: ignore[func-returns-value]  # a spy
    page = api("GET", f"consumers?page=2&page_size=1&{query}").json
    assert (len(page["items"]), page["total_count"]) == (1, 4)
    assert len(asked) == 2 or "search" in query
    assert (
        _tags(page["items"]) == _tags(api("GET", f"consumers?page=1&page_size=4&{query}").json["items"])[1:2]
    )


def test_new_columns_follow_those_of_earlier_releases(api: ApiDriver) -> None:
    header = api("GET", "consumers?format=csv").body.decode().splitlines()[0]
    assert '"queue","user","channel_details","consumer_timeout","client_address"' in header


def test_overview_names_the_stuck_and_the_longest_waits_to_those_who_may_see_them(api: ApiDriver) -> None:
    overview = api("GET", "overview").json
    stuck = overview["stuck_consumers"]
    assert (stuck["count"], _tags(stuck["worst"]), stuck["unanswered_nodes"]) == (1, ["z-stuck"], [])
    wait = api("GET", "queues/%2F/m-slow").json["time_in_queue"]
    assert (wait["count"], wait["mean_ms"], wait["p50_ms"]) == (2, 1_500, 0)
    assert 2_700 < wait["p99_ms"] <= 3_000
    assert overview["longest_waits"] == [{"vhost": "/", "name": "m-slow", "time_in_queue": wait}]
    assert (overview["time_in_queue"]["count"], overview["time_at_consumer"]["count"]) == (4, 2)
    assert api("GET", "overview", user="ann").json["stuck_consumers"]["count"] == 0
    nothing = api("GET", "overview", user="bob").json
    assert (nothing["time_in_queue"], nothing["longest_waits"]) == (None, [])
    queues = api("GET", "queues?sort=time_in_queue.p99_ms&sort_reverse=true").json
    assert (queues[0]["name"], queues[-1]["name"], queues[-1]["time_in_queue"]) == ("m-slow", "a-idle", None)


def _samples(api: ApiDriver, path: str) -> dict[tuple[str, ...], float]:
    families = text_string_to_metric_families(asyncio.run(api.read(path)))
    return {(each.name, *each.labels.values()): each.value for family in families for each in family.samples}


def test_metrics_have_sums_and_each_queue_that_has_delivered(api: ApiDriver) -> None:
    sums = _samples(api, "/metrics")
    assert sums["warren_queues_consumers_stuck",] == 1
    assert sums["warren_queues_oldest_unacked_age_seconds",] == 63
    assert (sums["warren_queues_wait_seconds_count",], sums["warren_queues_wait_seconds_sum",]) == (4, 3)
    found = _samples(api, "/metrics/queues")
    stuck = {key[2]: value for key, value in found.items() if key[0] == "warren_queue_consumers_stuck"}
    assert stuck == {"z-stuck": 1, "m-slow": 0, "b-healthy": 0}
    assert found["warren_queue_wait_seconds_count", "/", "m-slow"] == 2
    assert found["warren_queue_processing_seconds_sum", "/", "m-slow"] == 3


@pytest.mark.parametrize("way", ["policy", pytest.param("live", marks=pytest.mark.long)])
def test_running_queue_says_when_its_consumers_are_stuck(api: ApiDriver, way: str) -> None:
    for time_ms, count in ((0, 0), (STUCK_MS + 1_000, 1), (2 * STUCK_MS, 0)):
        if way == "policy":
            api("PUT", "policies/%2F/eta", {"pattern": "^z", "definition": {"stuck-after": time_ms}})
        else:
            api("PATCH", "queues/%2F/z-stuck", {"arguments": {"x-stuck-after": time_ms}})
        assert api("GET", "consumers").json[3]["state"] == ("stuck" if count else "slow")
        assert api("GET", "overview").json["stuck_consumers"]["count"] == count
        assert _samples(api, "/metrics")["warren_queues_consumers_stuck",] == count
        assert (
            _samples(api, "/metrics/per-object").get(("warren_queue_consumers_stuck", "/", "z-stuck"), 0)
            == count
        )


@pytest.mark.parametrize("kind", ["classic", "stream"])
def test_declared_time_may_be_shorter_than_the_default_but_not_negative(kind: str) -> None:
    api = ApiDriver()
    for time_ms, status in ((-1, 400), (2_000, 201)):
        arguments = {"x-queue-type": kind, "x-stuck-after": time_ms}
        assert api("PUT", "queues/%2F/q", {"durable": True, "arguments": arguments}).status == status
    client = api.connect("guest")
    client.send(1, m.BasicQos(prefetch_count=1), m.BasicConsume(queue="q"))
    client.publish("q", b"job")
    for state in ("slow", "stuck"):
        api.alone.wait(30)
        assert api("GET", "consumers").json[0]["state"] == state


def test_only_who_asks_for_them_gets_the_buckets_of_each_queue(api: ApiDriver) -> None:
    for path in ("/metrics/queues", "/metrics/per-object", "/metrics/detailed?family=queue_metrics"):
        assert not [key for key in _samples(api, path) if key[0].endswith("_bucket") and "m-slow" in key]
    found = _samples(api, "/metrics/detailed?family=queue_latency_metrics")
    name = "warren_detailed_queue_wait_seconds_bucket"
    assert [found[name, "/", "m-slow", le] for le in ("0.001", "2.0", "10.0", "+Inf")] == [1, 1, 2, 2]


def test_command_puts_the_stuck_one_first_and_says_why(
    api: ApiDriver, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(
        ApiClient, "get", lambda _, path, **query: api("GET", f"{path}?{urlencode(query)}").json
    )
    api("PUT", "queues/%2F/a-idle/pause")
    assert main(["consumers"]) == 0
    printed = capsys.readouterr()
    header, *lines = printed.out.splitlines()
    assert [" ".join(line[header.index("STATE") :].split()) for line in lines] == [
        "STUCK - 1 63 s 0.0 0 ms 0 ms",
        "paused - 0 - 0.0 - -",
        "healthy - 0 - 1.0 0 ms 0 ms",
        "slow - 1 0 ms 0.3 0 ms 2.87 s",
    ]
    assert printed.err.startswith(
        "warren: stuck: the client at 127.0.0.1:0 holds 1 message of queue z-stuck, and has acknowledged nothing for "
        "63 s; ready in the queue: 3, the oldest for"
    )
    assert main(["consumers", "--state", "slow", "--columns", "consumer_tag"]) == 0
    assert capsys.readouterr().out.split() == ["CONSUMER_TAG", "m-slow"]


def test_capacity_is_the_share_of_the_time_without_a_backlog() -> None:
    api = ApiDriver()
    api.use_real_status()
    client = _consumer(api, "q", 1)

    def capacity_after(passed_s: float) -> float:
        asyncio.run(sample_queues(api.view, api.here.samples, passed_s))
        queue = api("GET", "queues/%2F/q").json
        assert queue["consumer_capacity"] == queue["consumer_utilisation"]
        return float(queue["consumer_capacity"])

    assert capacity_after(1) == 1, "its consumer is busy, but no message waits"
    client.publish("q", b"job")
    assert [capacity_after(HALF_LIFE_S), capacity_after(HALF_LIFE_S)] == [0.5, 0.25]
    client.send(1, m.BasicAck(delivery_tag=1))
    assert capacity_after(HALF_LIFE_S) == 0.625
    assert _samples(api, "/metrics/per-object")["rabbitmq_queue_consumer_capacity", "/", "q"] == 0.625
    detailed = _samples(api, "/metrics/detailed?family=queue_metrics")
    assert detailed["rabbitmq_detailed_queue_consumer_utilisation", "/", "q"] == 0.625
    client.send(1, m.BasicCancel(consumer_tag="q"))
    assert capacity_after(0) == 0


def test_waits_are_true_on_a_node_without_a_replica_and_are_merged_over_nodes() -> None:
    cluster = Cluster()
    far = cluster.far.core
    client = SimClient(cluster.sim, far.node_id)
    cluster.run(300)
    client.amqp.open_channel(1)
    client.amqp.consume(1, "q")
    client.flush()
    cluster.run(500)
    assert cluster.shard in far.relayed
    for api in (cluster.near, cluster.far):
        wait = api("GET", "queues/%2F/q").json["time_in_queue"]
        assert (wait["count"], 1_000 < wait["mean_ms"] < 2_000) == (12, True)
    cluster.sim.crash(far.node_id)
    stuck = cluster.near("GET", "overview").json["stuck_consumers"]
    assert stuck["unanswered_nodes"] == [far.node_name]
