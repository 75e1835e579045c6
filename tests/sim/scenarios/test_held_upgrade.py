"""An upgrade that a node holds open stays at the floor, until it is finished or no member holds it any more."""

import pytest

from cluster.replication import checkpoint
from cluster.replication.version import FLOOR
from node.broker.version import NEWEST
from tests.node.parts import groups_of, handles_of, host_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, consume, declare, publish, until, wait
from tests.sweeps import sweep


def held(holders: set[int]) -> SimCluster:
    """All nodes have come from the last release."""
    cluster = formed(3, 2, is_upgraded=True)
    cluster.holders = holders
    for node in (1, 2, 3):
        restart(cluster, node)
    return cluster


def restart(cluster: SimCluster, node: int) -> None:
    cluster.crash(node)
    cluster.world.start(node)
    wait(cluster, 2_000)


def finish(cluster: SimCluster) -> None:
    for node in cluster.running():
        host_of(cluster.cores[node]).upgrade.finish()
        cluster.world.wake(cluster.world.nodes[node])


def versions(cluster: SimCluster) -> set[int]:
    return {each.version for node in cluster.running() for each in handles_of(cluster.cores[node]).values()}


@pytest.mark.parametrize("holder", sweep([1, 2, 3], sample=[2]))
def test_one_node_holds_all_groups_until_it_lets_go(holder: int) -> None:
    cluster = held({holder})
    assert versions(cluster) == {FLOOR}
    cluster.holders = ()
    restart(cluster, holder)
    assert versions(cluster) == {NEWEST}


@pytest.mark.parametrize("obstacle", ["down", "older"])
def test_finish_that_could_not_act_does_nothing_later(obstacle: str) -> None:
    cluster = held({1, 2, 3})
    cluster.crash(3)
    if obstacle == "older":
        cluster.programs[3] = FLOOR
        cluster.world.start(3)
    wait(cluster, 3_000)
    finish(cluster)
    wait(cluster, 1_000)
    cluster.programs.clear()
    restart(cluster, 3)
    assert versions(cluster) == {FLOOR}


def test_shards_follow_the_metadata_although_all_nodes_restart_with_the_hold_and_one_stays_down() -> None:
    cluster = held({1, 2, 3})
    declare(cluster, client := client_of(cluster, 1), "q", durable=True)
    assert publish(cluster, client, "q", 5) == [True] * 5
    finish(cluster)
    until(cluster, lambda: NEWEST in versions(cluster))
    assert FLOOR in versions(cluster)
    for node in (1, 2, 3):
        cluster.crash(node)
    for node in (2, 3):
        cluster.world.start(node)
    until(cluster, lambda: versions(cluster) == {NEWEST}, 10_000)
    assert len(consume(cluster, 2, "q")) == 5


def test_large_snapshot_is_staged_while_the_upgrade_is_held(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checkpoint, "SMALL_STATE_BYTES_MAX", 0)
    cluster, installs = held({1, 2, 3}), []
    declare(cluster, client := client_of(cluster, 1), "q", durable=True)
    assert publish(cluster, client, "q", 5) == [True] * 5
    cluster.crash(3)
    cluster.resync(cluster.world.nodes[3])
    for _ in range(4):
        for node in (1, 2):
            for group in groups_of(cluster.cores[node]).values():
                group.compactor.request()
        wait(cluster, 500)
    cluster.world.on_flush.append(
        lambda _, turn: installs.extend(each for each in turn.writes if each.install)
    )
    cluster.world.start(3)
    wait(cluster, 5_000)
    assert installs
    assert any(each.install_staged for each in installs)


def test_idle_cluster_is_finished_at_once() -> None:
    cluster = held({1, 2, 3})
    until(cluster, lambda: host_of(cluster.cores[1]).idle_mode.is_deep, 30_000)
    finish(cluster)
    wait(cluster, 1_000)
    assert versions(cluster) == {NEWEST}
