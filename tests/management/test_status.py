"""A node's readiness and alarms."""

import asyncio

import pytest

from node.management.alarms import replicas
from node.management.alarms.availability import LEADERLESS_MS_MAX
from node.management.alarms.replicas import SKEW_DURATION_MS_MAX
from node.session.access.token_scopes import Identity
from node.session.interfaces import BAD_CREDENTIALS, NOT_LOOPBACK
from tests.management.simulated_status import HOUR, DamagedMessage, status_of
from tests.node.parts import replica_at
from tests.sim.cluster import SimCluster


@pytest.mark.parametrize(
    ("up", "refusals", "reason"),
    [
        ((), {}, "has no majority: it does not reach n2, n3"),
        ((2,), {3: "says no"}, None),  # the odd one out is node 3
        ((), {2: "says no"}, "node n2 says no"),
        ((), {2: "says no", 3: "too"}, "node n2 says no; node n3 too"),
    ],
)
def test_node_is_not_ready_without_a_majority(
    up: tuple[int, ...], refusals: dict[int, str], reason: str | None
) -> None:
    """If peers shut the node out, their reasons are its reason."""
    cluster = SimCluster(1, shards=1)
    for node in {2, 3}.difference(up):
        cluster.crash(node)
    cluster.world.run(until_ms=cluster.world.now_ms + 2_000)
    assert status_of(cluster, 1, refusals).unready_reason() == reason


def test_the_replicas_of_a_dead_node_are_down() -> None:
    cluster = SimCluster(1, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 2_000)
    cluster.crash(2)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    for shard in status_of(cluster, 1, {}).status().shards:
        assert {each.node: each.is_up for each in shard.replicas} == {"n1": True, "n2": False, "n3": True}


def test_recovering_node_is_not_ready() -> None:
    """A rolling restart would otherwise take the next node away."""
    cluster = SimCluster(1, shards=1)
    cluster.world.run(until_ms=cluster.world.now_ms + 2_000)
    cluster.crash(1)
    cluster.resync(cluster.world.nodes[1])
    cluster.crash(2)
    cluster.world.start(1)
    cluster.world.run(until_ms=cluster.world.now_ms + 2_000)
    status = status_of(cluster, 1, {})
    assert status.unready_reason() == "is recovering lost data from its peers"
    assert "2 of 2 groups are recovering" in status.alarms()[0].text
    cluster.world.start(2)
    cluster.world.run(until_ms=cluster.world.now_ms + 5_000)
    assert status.unready_reason() is None and status.alarms() == []


@pytest.mark.parametrize(
    ("user", "password", "address", "answer"),
    [
        ("guest", "right", "127.0.0.1", Identity("guest")),
        ("guest", "right", "10.0.0.7", NOT_LOOPBACK),
        ("guest", "wrong", "10.0.0.7", BAD_CREDENTIALS),
        ("shop", "right", "10.0.0.7", Identity("shop")),
    ],
)
def test_guest_logs_in_from_the_own_machine_only(
    user: str, password: str, address: str, answer: Identity | str
) -> None:
    """Over HTTP as over AMQP: everybody knows the password of guest."""
    status = status_of(SimCluster(1, shards=1), 1, {})
    assert asyncio.run(status.identify(user, password, address)) == answer


def test_alarm_names_queue_and_count_of_unrepaired_messages() -> None:
    """And the node that may have intact copies; with it the consumer gets them, and the alarm is over."""
    damaged = DamagedMessage(1, 2)
    damaged.cluster.crash(3)
    damaged.run(5_000)
    (alarm,) = damaged.status.alarms()
    assert "blocked: 1 of queue 'q' of vhost '/'; intact copies may be on n3: start n3" in alarm.text
    assert damaged.consumed == []
    damaged.cluster.world.start(3)
    damaged.run(3_000)
    assert damaged.status.alarms() == []
    assert damaged.consumed == [b"damaged", b"whole"]


def test_queues_are_searched_once_for_a_damaged_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also if no queue has messages in the entry: the search goes through all messages of the group."""
    searched: list[tuple[int, int]] = []

    def holding(_: object, group: int, index: int) -> dict[int, int]:
        searched.append((group, index))
        return {}

    monkeypatch.setattr(replicas, "_count_messages", holding)
    damaged = DamagedMessage(1, 2, 3)
    damaged.run(5_000)
    assert damaged.status.alarms() and damaged.status.alarms()
    assert len(searched) == 1


def test_alarm_names_queue_and_count_of_lost_messages() -> None:
    """No disk has an intact copy: the consumer goes on with the next message, and an operator learns of the loss."""
    damaged = DamagedMessage(1, 2, 3)
    damaged.run(5_000)
    assert [alarm.name for alarm in damaged.status.alarms()] == ["damaged_messages"]
    damaged.run(10_000)
    (alarm,) = damaged.status.alarms()
    assert "no node has an intact copy: 1 of queue 'q' of vhost '/'; " in alarm.text
    assert damaged.consumed == [b"whole"]


def test_wrong_clock_is_an_alarm_on_its_node() -> None:
    """It names the distance; the other nodes have nothing to complain of."""
    cluster = SimCluster(1, shards=1, walls_ms={1: HOUR, 2: 0, 3: 0})
    cluster.world.run(until_ms=cluster.world.now_ms + SKEW_DURATION_MS_MAX + 1_000)
    assert [alarm.name for alarm in status_of(cluster, 1, {}).alarms()] == ["clock"]
    assert "is 3600 s ahead of" in status_of(cluster, 1, {}).alarms()[0].text
    assert status_of(cluster, 2, {}).alarms() == []


def test_log_that_is_ahead_is_an_alarm_on_its_leader() -> None:
    """All clocks were ahead and are right again: an operator must know why delays take longer."""
    cluster = SimCluster(1, shards=1, walls_ms=dict.fromkeys((1, 2, 3), HOUR))
    world = cluster.world
    world.run(until_ms=world.now_ms + 3_000)
    for node, sim in world.nodes.items():
        cluster.crash(node)
        sim.wall_ms = 0
        world.start(node)
    world.run(until_ms=world.now_ms + 3_000)
    leader = next(node for node, core in cluster.cores.items() if replica_at(core, 1).leads)
    status = status_of(cluster, leader, {})
    assert status.alarms() == []
    world.run(until_ms=world.now_ms + SKEW_DURATION_MS_MAX + 1_000)
    assert [alarm.name for alarm in status.alarms()] == ["time"]


def test_groups_without_a_leader_are_one_alarm() -> None:
    """What one lost majority causes is reported once, with all groups and the voters that are missing."""
    cluster = SimCluster(1, shards=3)
    status = status_of(cluster, 1, {})
    for node in (2, 3):
        cluster.crash(node)
    cluster.world.run(until_ms=cluster.world.now_ms + 3_000)
    assert status.alarms() == []
    cluster.world.run(until_ms=cluster.world.now_ms + LEADERLESS_MS_MAX + 100)
    assert [alarm.text.partition("; start n2, n3")[0] for alarm in status.alarms()] == [
        "this node has no majority: it does not reach n2, n3; it disconnects its clients",
        "groups 0, 1, 2, 3 have no leader; voters that cannot be reached: n2, n3",
    ]


def test_leader_reports_lagging_replicas_of_reachable_nodes() -> None:
    """The lag of a node that is down is unknown."""
    cluster = SimCluster(1, shards=1)
    world = cluster.world
    world.run(until_ms=world.now_ms + 2_000)
    old = next(node for node, core in cluster.cores.items() if replica_at(core, 1).raft.is_leader)
    cluster.crash(old)
    world.run(until_ms=world.now_ms + 3_000)
    new = next(
        node for node, core in cluster.cores.items() if replica_at(core, 1).raft.is_leader and node != old
    )
    status = status_of(cluster, new, {})
    assert status.attention() == {"alarms": [], "behind": [], "partitions": [], "being_drained": False}
    cluster.cores[new].peer_up(old, world.nodes[old].boot, world.nodes[old].version)
    (behind,) = [each for each in status.attention()["behind"] if each["group"] == 1]
    assert (behind["node"], behind["lag"] > 0) == (f"n{old}", True)
