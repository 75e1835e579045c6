"""Time in which no client could come is not disuse. A queue that nobody uses expires all the same."""

from collections.abc import Callable

import pytest

from node.broker.version import Behaviour
from tests.node.parts import groups_of
from tests.sim.backups import RestoredCluster, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import cut, lose, restart
from tests.sim.recovery import recover
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, publish, record_of, wait
from tests.sweeps import sweep

EXPIRES_MS = 12_000
OUTAGE_MS = 3 * EXPIRES_MS // 2


def with_unused_queue(cluster: SimCluster) -> SimCluster:
    client = client_of(cluster, 1)
    declare(cluster, client, "q", {"x-expires": EXPIRES_MS}, durable=True)
    assert publish(cluster, client, "q") == [True]
    return cluster


def has_queue(cluster: SimCluster) -> bool:
    return cluster.cores[cluster.running()[0]].metadata.topology.queue("/", "q") is not None


def check_expires_later(cluster: SimCluster) -> None:
    wait(cluster, EXPIRES_MS // 2)
    assert has_queue(cluster)
    wait(cluster, EXPIRES_MS)
    assert not has_queue(cluster)


def stop(cluster: SimCluster, nodes: list[int], ms: int = OUTAGE_MS) -> None:
    for node in nodes:
        cluster.crash(node)
    wait(cluster, ms)
    for node in nodes:
        cluster.world.start(node)


def stop_all(cluster: SimCluster) -> None:
    stop(cluster, cluster.running())


def stop_majority(cluster: SimCluster) -> None:
    stop(cluster, [2, 3])


def suspend_all(cluster: SimCluster) -> None:
    for node in cluster.world.nodes:
        cluster.world.pause(node)
    wait(cluster, OUTAGE_MS)
    for node in cluster.world.nodes:
        cluster.world.resume(node)


def suspend_all_and_lose_the_leader(cluster: SimCluster) -> None:
    leader = groups_of(cluster.cores[1])[record_of(cluster).group].leader
    suspend_all(cluster)
    cluster.world.pause(leader)
    wait(cluster, 4_000)
    cluster.world.resume(leader)


def partition(cluster: SimCluster) -> None:
    cut(cluster, (1, 2), (1, 3), (2, 3))
    wait(cluster, OUTAGE_MS)
    cluster.world.heal()


def lose_majority(cluster: SimCluster) -> None:
    lose(cluster, 2, 3)
    wait(cluster, OUTAGE_MS)
    recover(cluster, 1, "n2", "n3")


@pytest.mark.parametrize(
    ("nodes", "outage"),
    [
        (1, stop_all),
        (1, suspend_all),
        pytest.param(3, stop_all, marks=pytest.mark.long),
        (3, stop_majority),
        pytest.param(3, suspend_all, marks=pytest.mark.long),
        (3, suspend_all_and_lose_the_leader),
        (3, partition),
        (3, lose_majority),
    ],
)
def test_outage_is_no_disuse(nodes: int, outage: Callable[[SimCluster], None]) -> None:
    cluster = with_unused_queue(formed(nodes))
    outage(cluster)
    check_expires_later(cluster)


def test_time_without_the_only_replica_is_no_disuse() -> None:
    cluster = formed(replicas=1)
    with_unused_queue(cluster)
    stop(cluster, list(cluster.replicas(record_of(cluster).group)))
    check_expires_later(cluster)


def test_time_before_a_restore_is_no_disuse() -> None:
    cluster = with_unused_queue(formed())
    taken = finish(cluster, 1, begin(cluster, 1))
    check_expires_later(RestoredCluster(taken, now_ms=taken.header.time_ms + OUTAGE_MS))


@pytest.mark.parametrize("nodes", sweep([1, 3], sample=[1]))
def test_stop_for_the_upgrade_is_no_disuse(nodes: int) -> None:
    cluster = formed(nodes, is_upgraded=True, old_version=Behaviour.RELEASE_1_2)
    stop_all(with_unused_queue(cluster))
    check_expires_later(cluster)


@pytest.mark.parametrize("nodes", sweep([1, 3], sample=[1]))
def test_unused_queue_expires_although_no_process_lives_so_long(nodes: int) -> None:
    cluster = with_unused_queue(formed(nodes))
    for _ in range(8):
        stop(cluster, cluster.running(), 3_000)
        wait(cluster, EXPIRES_MS // 4)
    assert not has_queue(cluster)


def test_rolling_restarts_delay_no_expiry() -> None:
    cluster = with_unused_queue(formed())
    for node in (1, 2, 3, 1, 2):
        restart(cluster, node)
        wait(cluster, EXPIRES_MS // 4)
    assert not has_queue(cluster)
