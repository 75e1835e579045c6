"""`warren status` at a terminal names what the overview of the page names, and fits the terminal."""

import asyncio
import json
from functools import partial
from typing import Any

import pytest

from node.cli.status_summary import summarize_status
from node.cli.status_tables import render
from node.management.attention import collect_attention
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from tests.cli.http_peer import Peer, peer
from tests.cli.statuses import STATUS, alarm, three_nodes
from tests.cli.terminal import COLUMNS, run_in_terminal
from tests.management.api.client import ApiDriver
from tests.management.api.simulated import SimulatedLoop
from tests.management.api.without_replica import Cluster

__all__ = ["peer"]


@pytest.fixture(autouse=True)
def _columns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "100")


@pytest.fixture
def api() -> ApiDriver:
    """A consumer of `jobs` is stuck while that queue grows, and `offers` has lost four messages."""
    api = ApiDriver()
    api.use_real_status()
    client = api.connect()
    client.send(
        1,
        m.QueueDeclare(queue="jobs", durable=True, arguments={"x-stuck-after": 2_000}),
        m.QueueDeclare(queue="offers", durable=True, arguments={"x-max-length": 1}),
        m.BasicQos(prefetch_count=1),
        m.BasicConsume(queue="jobs"),
    )
    client.publish("offers", *[b"offer"] * 5)
    for _ in range(15):
        client.publish("jobs", b"job")
        api.alone.wait(100)
        asyncio.run(sample(api.here, api.alone.now_ms // 5_000 * 5))
    return api


def attention_of(api: ApiDriver, vhosts: list[str] | None = None) -> dict[str, Any]:
    return {"attention": json.loads(json.dumps(asyncio.run(collect_attention(api.node, vhosts))))}


def verdict_of(status: dict[str, Any]) -> list[str]:
    return summarize_status(status).partition("\n\n")[0].splitlines()


def test_status_names_the_problems_of_the_overview_and_says_that_the_nodes_are_well(api: ApiDriver) -> None:
    api.connect().publish("nowhere", b"lost")
    (growing,) = api("GET", "queues?only=growing").json
    assert verdict_of(three_nodes(n2=[], n3=[]) | attention_of(api)) == [
        "Stuck: 1 consumer of queue jobs. See `warren consumers`.",
        "Lost: 4 messages in the last 10 min, in queue offers. See `warren trace`.",
        "Lost: messages at 1 exchange in the last 10 min. See `warren trace`.",
        f"Growing: {growing['messages_growth']} messages more in a minute, in queue jobs.",
        "Otherwise, all 3 nodes are up, and none reports an alarm.",
    ]


def test_alarm_comes_first_and_withholds_the_sign_for_an_upgrade(api: ApiDriver) -> None:
    lines = verdict_of(three_nodes(n2=[alarm("disk")], n3=[]) | attention_of(api))
    assert [line.split()[0] for line in lines] == ["ALARM", "Stuck:", "Lost:", "Growing:"]


def test_problems_in_other_virtual_hosts_stay_hidden(api: ApiDriver) -> None:
    assert verdict_of(STATUS | attention_of(api, ["other"])) == ["All is well: n1 reports no alarm."]


def test_tables_fit_the_terminal_and_stay_whole_in_a_pipe(api: ApiDriver, peer: type[Peer]) -> None:
    name, pods = "a-queue-with-a-long-name" * 8, [f"warren-production-server-{number}" for number in range(3)]
    api("PUT", f"queues/%2F/{name}", {})
    status = json.loads(asyncio.run(api.read("/status?peer_alarms=true")))
    status["members"] = [
        status["members"][0]
        | {"name": pod, "address": f"{pod}.warren-nodes.messaging.svc.cluster.local:7672"}
        for pod in pods
    ]
    status["shards"][0]["replicas"] = [{"node": pod, "role": "voter", "lag": 12_345} for pod in pods]
    status["alarms"] = [alarm("disk") | {"text": "make room " * 30}]
    for options in ([], ["--all"]):
        peer.responses.append((200, json.dumps(status)))
        text = run_in_terminal("status", *options)
        assert max(map(len, text.splitlines())) <= COLUMNS
        assert "Stuck: 1 consumer" in text
    assert name in render(status)


def test_problems_are_collected_although_a_shard_is_out_of_reach() -> None:
    cluster = Cluster()
    for node in cluster.holders:
        cluster.sim.crash(node)
    cluster.run(3_000)
    with asyncio.Runner(loop_factory=partial(SimulatedLoop, cluster.sim.world)) as runner:
        attention = runner.run(collect_attention(cluster.far.node, None))
    assert [attention[kind]["count"] for kind in ("stuck", "losing", "growing")] == [0, 0, 0]
