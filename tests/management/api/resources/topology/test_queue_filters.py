"""The features and the growth of queues, and the filters `only`."""

import asyncio

from node.management.stats.recorder import sample
from node.protocols.amqp091.wire import methods as m
from tests.management.api.client import ApiDriver
from tests.management.api.without_replica import LENIENT, Cluster

START_S = 1_800_000_000


def names(api: ApiDriver, only: str, **headers: str) -> list[str]:
    return [each["name"] for each in api("GET", f"queues?only={only}", **headers).json]


def test_filters_apply_to_all_queues_before_paging_and_export() -> None:
    api = ApiDriver()
    queues = [f"q{number:04}" for number in range(2000)]
    api.alone.declare(*queues, "mqtt-subscription-imported")
    api.alone.wait(40)
    for start in range(0, 1997, 100):
        used = queues[start : min(start + 100, 1997)]
        api.connect().send(1, *[m.BasicConsume(queue=name, consumer_tag=name) for name in used])
    api.alone.wait(40)
    page = api("GET", "queues/%2F?only=no_consumer&name=q1&page=2&page_size=2&columns=name").json
    assert (page["items"], page["filtered_count"], page["total_count"]) == ([{"name": "q1999"}], 3, 2001)
    exported = api("GET", "queues?only=no_consumer,not_mqtt&format=csv&columns=name").body.decode()
    assert exported.replace('"', "").split() == ["name", "mqtt-subscription-imported", *queues[-3:]]
    assert names(api, "mqtt") == []
    assert [api("GET", f"queues?only={only}").status for only in ("grows", "mqtt,", "")] == [400, 400, 200]


def test_a_queue_grows_if_it_has_risen_for_a_minute_without_a_fall() -> None:
    lengths = {
        "steady": (1, 2, 3, 4, 5, 6),
        "own": (0, 1, 1, 2, 2, 3),
        "young": (0, 0, 1, 2, 3, 4),
        "in use": (0, 0, 0, 0, 3, 3),
        "stepped": (2, 2, 2, 2, 2, 3),
        "settled": (0, 1, 3, 3, 3, 3),
        "emptied": (1, 2, 3, 4, 5, 6),
        "stuck": (1, 5, 5, 5, 5, 5),
        "draining": (0, 0, 9, 8, 7, 7),
        "rippling": (0, 1, 3, 2, 3, 4),
    }
    api = ApiDriver()
    client = api.connect()
    client.send(1, *[m.QueueDeclare(queue=name, exclusive=name == "own") for name in lengths])
    for step in range(6):
        for name, counts in lengths.items():
            client.send(1, m.QueuePurge(queue=name))
            client.publish(name, *[b"x"] * counts[step])
        asyncio.run(sample(api.here, START_S + 15 * step))
    client.send(1, m.QueuePurge(queue="emptied"))
    growth = {each["name"]: each["messages_growth"] for each in api("GET", "queues?only=growing").json}
    assert growth == {"own": 2, "steady": 4}


def test_features_follow_the_effective_settings() -> None:
    api = ApiDriver()
    arguments = {"x-message-ttl": 0, "x-max-priority": 3, "x-single-active-consumer": True}
    api("PUT", "queues/%2F/q", {"durable": True, "arguments": arguments})
    assert api("GET", "queues/%2F/q").json["features"] == ["ttl", "priority", "single_active"]
    definition = {"max-length-bytes": 9, "dead-letter-exchange": "", "expires": 600_000}
    api("PUT", "policies/%2F/p", {"pattern": "q", "definition": definition})
    assert api("GET", "queues").json[0]["features"] == [
        "ttl", "expires", "limit", "dead_letters", "priority", "single_active",
    ]  # fmt: skip


def test_a_node_without_a_replica_filters_alike_and_guesses_nothing() -> None:
    cluster = Cluster()
    cluster.client.amqp.declare(1, "own", exclusive=True)
    cluster.run(200)
    for age_s in (0, 30, 60):
        for name in ("q", "own"):
            cluster.publish(name, b"more")
        cluster.sample(START_S + age_s)
    for api in cluster.apis.values():
        assert (names(api, "growing"), names(api, "no_consumer")) == (["own", "q"], ["empty", "other", "own"])
    for node in cluster.holders:
        cluster.sim.world.crash(node)
    assert "q" not in names(cluster.far, "no_consumer", **LENIENT)
    assert cluster.far("GET", "queues?only=growing").status == 503
