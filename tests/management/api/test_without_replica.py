"""A node without a replica of a queue answers like one that has it, or says that it cannot."""

import asyncio
import json
import re
import time
from functools import partial
from typing import Any

import pytest

from cluster.membership import roster_changes
from node.broker.metadata import changes
from node.management.api.resources.messages import remote_search, search
from node.management.stats import queue_reader
from node.system import cooperative
from tests.management.api.simulated import SimulatedApi
from tests.management.api.without_replica import LARGE, LENIENT, Cluster
from tests.node.parts import known_leader

QUEUE = "queues/%2F/q"


@pytest.fixture
def cluster() -> Cluster:
    """One for each test: even browsing appends an entry, of which `far` hears only with the next report."""
    made = Cluster()
    assert len(made.holders) == 3
    return made


@pytest.fixture(scope="module")
def unchanged() -> Cluster:
    """For the tests that only read, and do not compare the ends of the logs."""
    return Cluster()


def _messages(page: dict[str, Any]) -> list[dict[str, Any]]:
    return [message | {"age_ms": 0} for message in page["messages"]]


PATHS = (
    QUEUE,
    "queues",
    "queues?page=1&page_size=2&sort=messages&sort_reverse=true",
    "queues?page=1&page_size=1&sort=head_message_timestamp",
    "queues?sort=messages_details.rate",
    "queues?sort=message_bytes&format=csv&columns=name,messages",
    "vhosts",
    "overview?columns=queue_totals,object_totals",
    "health/checks/quorum-queues-without-elected-leaders/all-vhosts",
    "health/checks/node-is-quorum-critical",
)


def test_all_nodes_answer_alike(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue_reader, "QUEUES_PER_QUERY_MAX", 2)
    monkeypatch.setattr(queue_reader, "SUMMED_PER_QUERY_MAX", 1)
    for path in PATHS:
        responses = [api("GET", path) for api in cluster.apis.values()]
        assert {each.status for each in responses} == {200}, path
        # The rates of the counters decay from one request to the next.
        bodies = [re.sub(rb'"rate":[0-9.]+', b"", each.body) for each in responses]
        assert bodies == [bodies[0]] * len(bodies), path


def test_the_simulation_does_not_depend_on_the_speed_of_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    ends_ms = set()
    for slice_s in (-1.0, 3600.0):
        monkeypatch.setattr(cooperative, "TIME_SLICE_S", slice_s)
        cluster = Cluster()
        for path in ("queues?page=1&name=q&use_regex=true", f"{QUEUE}/messages"):
            assert cluster.far("GET", path).status == 200
        ends_ms.add(cluster.sim.world.now_ms)
    assert len(ends_ms) == 1


def test_the_numbers_are_the_true_ones(unchanged: Cluster) -> None:
    far = unchanged.far
    queue = far("GET", QUEUE).json
    assert (queue["messages_ready"], queue["messages_unacknowledged"], queue["consumers"]) == (10, 2, 1)
    assert (queue["shard"], queue["members"]) == (unchanged.shard, [f"n{n}" for n in unchanged.holders])
    assert far("GET", "overview").json["queue_totals"]["messages"] == 13
    status = json.loads(asyncio.run(far.read("/status")))
    assert [(each["name"], each["ready"]) for each in status["queues"]] == [
        ("empty", 0),
        ("other", 1),
        ("q", 10),
    ]
    shard = status["shards"][unchanged.shard]
    assert [each["node"] for each in shard["replicas"]] == queue["members"]
    assert (shard["leader"], shard["log_bytes"], status["moves"]) == (queue["leader"], 0, [])


def test_sums_of_metrics_over_all_nodes_count_each_message_once(unchanged: Cluster) -> None:
    lines = [
        line for api in unchanged.apis.values() for line in asyncio.run(api.read("/metrics")).split("\n")
    ]
    assert sum(float(line.split()[1]) for line in lines if line.startswith("rabbitmq_queue_messages ")) == 13


@pytest.mark.parametrize("part_bytes_max", [300, remote_search.RESPONSE_BYTES_MAX])
def test_browsing_gives_the_same_pages(
    unchanged: Cluster, part_bytes_max: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(remote_search, "RESPONSE_BYTES_MAX", part_bytes_max)
    for query in ("", "count=5", "text=message%201", "position=9&truncate=3", "state=unacked"):
        near = unchanged.near("GET", f"{QUEUE}/messages?{query}").json
        far = unchanged.far("GET", f"{QUEUE}/messages?{query}&until={near['until']}").json
        assert near["messages"], query
        assert (_messages(far), far["next"]) == (_messages(near), near["next"]), query


def test_a_search_in_parts_reads_no_more_than_one_in_place(
    unchanged: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(search, "SEARCHED_MAX", 6)
    monkeypatch.setattr(remote_search, "QUERY_TIME_BUDGET_S", 0)
    near = unchanged.near("GET", f"{QUEUE}/messages?text=never").json
    far = unchanged.far("GET", f"{QUEUE}/messages?text=never&until={near['until']}").json
    assert near["next"] is not None
    assert far == near


def test_a_payload_is_downloaded_in_parts(unchanged: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote_search, "RESPONSE_BYTES_MAX", 1)
    monkeypatch.setattr(remote_search, "BODY_PART_BYTES_MAX", 200_000)
    (last,) = unchanged.far("GET", f"{QUEUE}/messages?state=ready&position=10&truncate=0").json["messages"]
    assert last["payload_bytes"] == len(LARGE)
    assert unchanged.far("GET", f"{QUEUE}/messages/{last['id']}/payload").body == LARGE


def test_operations_on_messages_and_pause(cluster: Cluster) -> None:
    far = cluster.far
    assert far("POST", f"{QUEUE}/messages/delete", {"text": "message 3"}).json["deleted"] == 1
    assert far("POST", f"{QUEUE}/messages/move", {"all": True, "limit": 4, "to": "empty"}).json["moved"] == 4
    assert far("PUT", f"{QUEUE}/pause").status == 204
    queue = far("GET", QUEUE).json
    assert (queue["messages_ready"], queue["state"], queue["pause"]["by"]) == (5, "paused", "guest")


def test_rates_and_samples_come_from_the_replicas(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(queue_reader, "SUMMED_PER_QUERY_MAX", 1)
    cluster, now_s = Cluster(), int(time.time()) // 5 * 5
    cluster.sample(now_s - 15)
    cluster.publish("q", *[b"more"] * 10)
    cluster.sample(now_s - 10)
    for api in cluster.apis.values():
        assert api("GET", QUEUE).json["messages_details"]["rate"] == 2
        assert api("GET", "overview").json["queue_totals"]["messages_details"]["rate"] == 2
        for path, expected in ((QUEUE, {12, 22}), ("vhosts/%2F", {13, 23})):
            samples = api("GET", f"{path}?lengths_age=60&lengths_incr=5").json["messages_details"]["samples"]
            assert {each["sample"] for each in samples} == expected


def test_the_last_replica_answers_and_then_the_queue_is_down(cluster: Cluster) -> None:
    far, world = cluster.far, cluster.sim.world
    leader = known_leader(far.core, cluster.shard)
    *first, last = sorted(cluster.holders, key=lambda node: node != leader)
    for node in first:
        world.crash(node)
    assert far("GET", QUEUE).json["messages"] == 12
    world.crash(last)
    queue = far("GET", QUEUE, **LENIENT).json
    assert queue["state"] == "down"
    assert not {"messages", "messages_ready", "consumers"} & queue.keys()
    assert cluster.shard in far("GET", "overview", **LENIENT).json["unreachable_shards"]
    assert far("GET", "queues?sort=messages", **LENIENT).status == 200
    assert json.loads(asyncio.run(far.read("/status", **LENIENT)))["queues"][-1]["ready"] is None


def test_a_caller_that_expects_numbers_gets_them_or_an_error(cluster: Cluster) -> None:
    far, reason = cluster.far, rf"no replica of shard [0-9, ]*{cluster.shard}[0-9, ]* responds"
    for node in cluster.holders:
        cluster.sim.world.crash(node)
    for path in (
        QUEUE,
        "queues",
        "queues?page=1&sort=messages",
        "queues?format=csv",
        "overview",
        "vhosts",
        "vhosts/%2F",
    ):
        response = far("GET", path, Prefer="handling=strict")
        assert response.status == 503 and re.match(reason, response.json["reason"]), path
    assert re.match(reason, asyncio.run(far.read("/status", 503)))
    for status in (json.loads(asyncio.run(far.read("/status?queues=0"))), far("GET", "status").json):
        assert status["shards"][cluster.shard]["log_bytes"] == 0
    assert _series_of_shards(far)["warren_raft_log_bytes", cluster.shard] == 0


def _series_of_shards(api: SimulatedApi) -> dict[tuple[str, int], float]:
    text = asyncio.run(api.read("/metrics"))
    found = re.findall(r'^(\w+)\{(?:shard="|group="|queue="shard )(\d+)"\} (.*)', text, re.MULTILINE)
    return {(name, int(gid)): float(value) for name, gid, value in found}


def test_every_node_has_the_series_of_every_shard(cluster: Cluster) -> None:
    """As it had when every node had every shard."""
    cluster.run(1_000)  # until the leader has reported the last entry to `far`
    of_three, shards = _series_of_shards(Cluster(3).near), range(1, cluster.sim.roster.shard_count + 1)
    expected = {*of_three, *[(name, shard) for name, gid in of_three if gid for shard in shards]}
    assert all(_series_of_shards(api).keys() == expected for api in cluster.apis.values())
    near, far = [
        {name: value for (name, gid), value in _series_of_shards(api).items() if gid == cluster.shard}
        for api in (cluster.near, cluster.far)
    ]
    assert far["warren_raft_log_bytes"] == far["warren_entries_applied_total"] == 0
    assert far["rabbitmq_raft_term"] == near["rabbitmq_raft_term"] > 0
    indexes = {far[f"rabbitmq_raft_log_{name}_index"] for name in ("commit", "last_written", "snapshot")}
    assert indexes == {near["warren_entries_applied_total"]} != {0}


def test_a_replica_that_arrives_has_not_grown_and_one_that_leaves_lowers_no_counter() -> None:
    cluster, now_s = Cluster(), int(time.time()) // 5 * 5
    cluster.sample(now_s - 15)

    def confirms() -> float:
        text = asyncio.run(cluster.apis[1].read("/metrics"))
        return float(re.findall(r"^warren_confirm_seconds_count (.*)", text, re.MULTILINE)[0])

    before = confirms()
    cluster.sim.request(1, partial(roster_changes.set_replicas, replicas=5))
    cluster.run(3_000)
    assert cluster.shard in cluster.far.core.shards
    cluster.sample(now_s - 10)
    assert cluster.far("GET", QUEUE).json["messages_details"]["rate"] == 0
    assert cluster.far("GET", "overview").json["queue_totals"]["messages_details"]["rate"] == 0
    cluster.sim.request(1, partial(roster_changes.set_replicas, replicas=1))
    cluster.run(3_000)
    assert cluster.apis[1].core.relayed
    assert confirms() >= before > 0


def test_every_node_sees_what_has_been_copied_for_a_move(cluster: Cluster) -> None:
    assert all(api("GET", "cluster").json["moves"] == [] for api in cluster.apis.values())
    stopped = next(node for node in cluster.apis if node not in (*cluster.holders, cluster.far.core.node_id))
    cluster.sim.world.crash(stopped)  # so that the move stays in flight
    cluster.sim.request(1, partial(roster_changes.set_replicas, replicas=5))
    cluster.run(2_000)
    cluster.far.node.status._members._own_copied_bytes = lambda: 1 << 30
    (move,) = cluster.near("GET", "cluster").json["moves"]
    assert move["kind"] == "rebalance"
    assert move["copied_bytes"] >= 1 << 30


def test_three_nodes_ask_nobody_for_their_queues() -> None:
    api = Cluster(3).near
    assert [each["ready"] for each in json.loads(asyncio.run(api.read("/status")))["queues"]] == [0, 1, 10]
    assert asyncio.run(queue_reader.read_shard_totals(api.node.stats)).by_vhost["/"][:3] == (11, 2, 1)
    assert api.queries == []


def test_a_node_that_lags_shows_what_another_has_confirmed(cluster: Cluster) -> None:
    world, leader = cluster.sim.world, known_leader(cluster.sim.cores[1], 0)
    slow = next(node for node in cluster.apis if node != leader)
    assert cluster.apis[slow]("GET", "vhosts").status == 200
    for node in cluster.apis.keys() - {slow}:
        world.rules[(node, slow)].delay_ms = (150, 150)
    assert cluster.apis[leader]("PUT", "vhosts/new").status == 201
    assert cluster.sim.cores[slow].metadata.topology.exchange("new", "") is not None
    assert cluster.apis[slow]("GET", "vhosts/new").status == 200


def test_busy_keys_are_read_from_afar(cluster: Cluster) -> None:
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    arguments = {"x-order-by": "routing-key"}
    cluster.sim.cores[1].submit(
        0,
        changes.declare_queue(0, "/", "keyed", **flags, arguments=arguments, group=cluster.shard, session=1),
    )
    cluster.run(500)
    cluster.client.amqp.consume(1, "keyed", "worker")
    cluster.publish("keyed", b"1", b"2")
    (busy,) = cluster.far("GET", "queues/%2F/keyed/keys").json
    held, _ = cluster.near("GET", "queues/%2F/keyed/messages").json["messages"]
    assert (busy["key"], busy["holder"], busy["message_id"]) == ("keyed", held["holder"], held["id"])
    assert cluster.far("GET", "queues/%2F/keyed").json["order"]["messages_waiting"] == 1
    cluster.near("PATCH", "queues/%2F/keyed", {"arguments": {"x-fair-by": "routing-key"}})
    cluster.run(500)
    (backlog,) = cluster.far("GET", "queues/%2F/keyed/keys?view=backlog&key=keyed").json
    assert (backlog["key"], backlog["messages_waiting"], backlog["held_by"]) == ("keyed", 1, "x-order-by")
    (key,) = cluster.far("GET", "queues/%2F/keyed/keys/sample?by=routing-key").json["keys"]
    assert (key["key"], key["sampled"]) == ("keyed", 1)
    queue = cluster.far("GET", "queues/%2F/keyed").json
    assert (queue["held_by"], queue["fairness"]["messages_unindexed"]) == ("x-order-by", 0)


def test_stream_is_managed_from_afar(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(remote_search, "RESPONSE_BYTES_MAX", 100_000)
    flags = {"durable": True, "exclusive": False, "auto_delete": False}
    declare = changes.declare_queue(
        0, "/", "log", **flags, arguments={"x-queue-type": "stream"}, group=cluster.shard, session=1
    )
    cluster.sim.cores[1].submit(0, declare)
    cluster.run(500)
    far, log = cluster.far, "queues/%2F/log"
    assert far("PUT", f"{log}/readers/a", {"offset": "first"}).json == {"offset": 0}
    cluster.publish("log", b"0", b"1", b"2", LARGE)
    assert far("POST", f"{log}/truncate", {"before_offset": 1}).json == {"deleted": 1}
    for path in (
        f"{log}?columns=stream",
        f"{log}/readers",
        f"{log}/readers/a",
        "overview?columns=queue_totals",
    ):
        assert far("GET", path).json == cluster.near("GET", path).json
    assert far("GET", log).json["stream"]["max_lag"] == 3
    assert [each["offset"] for each in far("GET", f"{log}/messages?offset=2").json["messages"]] == [2, 3]
    assert far("GET", f"{log}/messages/3/payload").body == LARGE


def test_search_of_a_queue_has_only_the_filters_that_are_set(
    unchanged: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The last release fails on one that it does not know, and needs the first four."""
    sent: list[Any] = []
    ask = unchanged.far.node.queries.ask
    monkeypatch.setattr(
        unchanged.far.node.queries, "ask", lambda node, query: sent.append(query) or ask(node, query)
    )
    assert unchanged.far("GET", f"{QUEUE}/messages?state=ready&count=1&position=2").status == 200
    assert sent[-1].filters.keys() == {"states", "header", "text", "names", "position", "end", "now_ms"}
