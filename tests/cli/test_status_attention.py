"""`warren status` at a terminal names what the overview of the page names, and fits the terminal."""

import asyncio
import json
from typing import Any

import pytest

from node.cli.status_summary import summarize_status
from node.management.attention import collect_attention
from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from tests.cli.test_summaries import STATUS, alarm, three_nodes
from tests.management.api.client import ApiDriver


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


def test_node_of_1_2_0_cannot_say_that_all_is_well() -> None:
    assert verdict_of(STATUS | {"version": "1.2.0"}) == [
        "As for the nodes, n1 reports no alarm.",
        "The release of n1 does not report stuck consumers or losses here.",
    ]
