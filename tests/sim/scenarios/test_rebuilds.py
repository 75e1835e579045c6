"""A node has some replicas emptied, and keeps the others with its high-water mark."""

import pytest

from cluster.membership.roster_changes import ChangeRefused
from cluster.types import METADATA_GROUP
from tests.management.simulated_status import status_of
from tests.node.parts import replica_at, replica_set_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.rebuilds import rebuild
from tests.sim.recovery import plan_at, recover, shown_at
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, consume, declare, publish, record_of, until, wait
from tests.sweeps import sweep

SHARD = 1


@pytest.fixture
def cluster() -> SimCluster:
    cluster = formed(3, 1)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    return cluster


def restart_without(cluster: SimCluster, losses: dict[int, int]) -> None:
    for node, group in losses.items():
        rebuild(cluster, node, [group])
    for node in losses:
        cluster.world.start(node)
    wait(cluster, 5_000)


def contents(cluster: SimCluster) -> list[object]:
    machines = [replica_at(core, SHARD).machine for core in cluster.cores.values()]
    return [(set(machine.queue_uids()), sorted(machine.live())) for machine in machines]


@pytest.mark.parametrize("group", sweep([METADATA_GROUP, SHARD], sample=[SHARD]))
def test_leader_of_an_idle_group_refills_a_follower_that_it_took_for_level(cluster: SimCluster, group: int):
    wait(cluster, 3_000)
    assert all(each.is_quiescent for each in cluster.replicas(SHARD).values())
    before, leader = contents(cluster), cluster.replicas(group)[1].leader
    restart_without(cluster, {(follower := leader % 3 + 1): group})
    assert cluster.replicas(group)[follower].leader == leader and contents(cluster) == before
    cluster.crash(leader)
    wait(cluster, 5_000)
    assert publish(cluster, client_of(cluster, follower), "q") == [True]


def test_emptied_replica_elects_nobody_while_the_others_of_its_node_vote(cluster: SimCluster):
    cluster.crash(3)
    wait(cluster, 5_000)
    assert publish(cluster, client_of(cluster, 1), "q") == [True]
    whole = contents(cluster)[0]
    cluster.crash(1)
    rebuild(cluster, 2, [SHARD])
    for node in (2, 3):
        cluster.world.start(node)
    wait(cluster, 5_000)
    assert cluster.replicas(METADATA_GROUP)[3].leader and not cluster.replicas(SHARD)[3].leader
    cluster.world.start(1)
    wait(cluster, 5_000)
    assert contents(cluster) == [whole] * 3


def test_leader_without_definitions_deletes_no_queue_and_drops_no_dead_letter(cluster: SimCluster):
    client = client_of(cluster, 1)
    arguments = {"x-message-ttl": 2_000, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    declare(cluster, client, "expiring", arguments, durable=True)
    assert publish(cluster, client, "expiring") == [True]
    before = contents(cluster)
    cluster.crash(3)
    restart_without(cluster, {1: METADATA_GROUP, 2: METADATA_GROUP})
    wait(cluster, 6_000)
    assert cluster.replicas(SHARD)[1].leader in (1, 2) and not cluster.cores[1].metadata.topology.queue(
        "/", "q"
    )
    assert contents(cluster) == before


def test_all_nodes_recover_different_groups_at_once():
    cluster = formed(3, 2)
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    restart_without(cluster, {1: 0, 2: 1, 3: 2})
    assert not any(replica_set_of(core).count_unrecovered() for core in cluster.cores.values())
    assert publish(cluster, client_of(cluster, 1), "q") == [True]


def with_replicas(replicas: int) -> tuple[SimCluster, int, int]:
    """Five nodes, the shard of three messages, and a node that votes in it."""
    cluster = formed(5, 1, replicas=replicas)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q", 3) == [True] * 3
    shard = record_of(cluster).group
    return cluster, shard, cluster.roster.placements[shard].voters[0]


@pytest.mark.parametrize(
    ("replicas", "loss", "left"),
    [(1, "all", 0), (2, "none", 3), *[(count, None, 3) for count in sweep([3, 4, 5], sample=[3])]],
)
def test_shard_goes_on_without_one_replica_and_no_node_is_removed(
    replicas: int, loss: str | None, left: int
) -> None:
    cluster, shard, node = with_replicas(replicas)
    restart_without(cluster, {node: shard})
    if loss is None:
        with pytest.raises(ChangeRefused):
            plan_at(cluster, 1)
    else:
        assert [each["loss"] for each in shown_at(cluster, 1)["groups"]] == [loss]
        status = status_of(cluster, 1, {})
        until(cluster, lambda: any("`warren recover` names" in each.text for each in status.alarms()))
        recover(cluster, 1)
    until(cluster, cluster.is_placed)
    assert publish(cluster, client_of(cluster, 1), "q") == [True]
    assert (len(consume(cluster, 1, "q")), len(cluster.roster.members)) == (left + 1, 5)


def test_only_replica_that_has_lost_its_vote_serves_its_remains_after_a_recovery() -> None:
    cluster, shard, node = with_replicas(1)
    cluster.world.crash(node)
    disk = cluster.world.nodes[node].disk
    for image in (disk.durable[shard], disk.images[shard]):
        image.hard_state = image.hard_state._replace(recovering=True)
    cluster.world.start(node)
    wait(cluster, 5_000)
    assert [queue["name"] for queue in shown_at(cluster, 1)["queues_at_risk"]] == ["q"]
    recover(cluster, 1)
    assert len(consume(cluster, 1, "q")) == 3


def test_most_of_three_replicas_are_not_given_up_unless_their_nodes_are_named() -> None:
    cluster, shard, _ = with_replicas(3)
    restart_without(cluster, dict.fromkeys(cluster.roster.placements[shard].voters[:2], shard))
    with pytest.raises(ChangeRefused, match="--lost"):
        plan_at(cluster, 1)
