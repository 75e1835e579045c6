"""Whole nodes measure their shards, and balance them without disturbing a client."""

from functools import partial

import pytest

from cluster.membership import lifecycle, roster_changes, swaps
from cluster.membership.moves import Moves
from node.broker.metadata import changes
from node.control.processes import with_process_count
from node.control.usage_reports import DiskGauges
from tests.node.parts import host_of, known_leader
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import step
from tests.sweeps import sweep

GIB = 1 << 30


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lifecycle, "BALANCE_CHECK_MS", 1_000)
    monkeypatch.setattr(swaps, "IMBALANCE_MS_MIN", 3_000)
    monkeypatch.setattr(swaps, "FAIR_LOAD_MIN", 10)


def test_busy_shards_move_apart_and_then_rest() -> None:
    cluster = formed(4, 8)
    placements = cluster.roster.placements
    busy = [gid for gid in range(1, 9) if placements[gid].leader == 1]
    client = SimClient(cluster, 2)
    step(cluster, client)
    client.amqp.open_channel(1)
    client.amqp.confirm_select(1)
    for gid in busy:
        flags = {"durable": True, "exclusive": False, "auto_delete": False, "server_named": False}
        cluster.cores[2].submit(
            0, changes.declare_queue(0, "/", f"q{gid}", arguments={}, group=gid, session=0, **flags)
        )
    step(cluster, client)

    def publish_for(seconds: int) -> None:
        for _ in range(4 * seconds):
            for gid in busy:
                client.amqp.publish(1, "", f"q{gid}", b"")
            step(cluster, client, 250)

    publish_for(16)
    balanced = cluster.roster
    assert len({known_leader(cluster.cores[2], gid) for gid in busy}) == len(busy) == 2
    publish_for(8)
    step(cluster, client, 5_000)
    assert cluster.roster == balanced and cluster.is_placed()
    assert client.is_open and not client.amqp.unconfirmed(1)


def test_drain_waits_for_room_and_says_so() -> None:
    cluster = formed(4, 4)
    set_disks(cluster, GIB // 2)
    cluster.request(1, partial(roster_changes.drain, names=["n4"], unfit={}))
    cluster.world.run(until_ms=cluster.world.now_ms + 4_000)
    host = host_of(cluster.cores[2])
    (move,) = Moves(host.membership, host.health.detector, host.handles).in_flight()
    assert move.waits_for.startswith("n1 has too little disk space for a replica, n2 ")
    set_disks(cluster, 2 * GIB)
    cluster.world.run(until_ms=cluster.world.now_ms + 6_000)
    assert 4 not in cluster.roster.members


@pytest.mark.parametrize("nodes", sweep([1, 2, 3], sample=[2]))
def test_votes_pass_between_the_processes_of_one_node(nodes: int) -> None:
    cluster = formed(nodes, 4)
    for name in ("n1+2", "n1+3"):
        cluster.join(name)
    for processes in (3, 2, 1):
        cluster.request(1, partial(with_process_count, first=1, processes=processes))
        cluster.world.run(until_ms=cluster.world.now_ms + 8_000)
        roster = cluster.roster
        own = {member.id for member in roster.processes_of("n1")}
        assert len(own) == processes and cluster.is_placed()
        shards = [placement.voters for placement in roster.placements[1:]]
        assert all(len(voters) == nodes and len(own.intersection(voters)) == 1 for voters in shards)
        assert own <= {node for voters in shards for node in voters}


def set_disks(cluster: SimCluster, free_bytes: int) -> None:
    """Each shard has 1 GiB. Returns once all nodes know."""
    for core in cluster.cores.values():
        core.loops.usage_reports._disk = DiskGauges(lambda _: GIB, lambda: free_bytes)
    cluster.world.run(until_ms=cluster.world.now_ms + 7_000)
