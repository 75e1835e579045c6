"""All disks go back to an earlier moment, as from snapshots of the machines. Log indexes are then used again."""

import copy

import pytest

from cluster.replication import incarnations
from tests.node.parts import backups_of
from tests.sim.backups import Taken, begin, finish
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import restart_all
from tests.sim.steps import client_of, publish, step, with_messages


def increment(cluster: SimCluster, base: Taken) -> Taken:
    backup = backups_of(cluster.cores[1]).begin(cluster_id="c", cluster_name="c", base=base.as_base())
    return finish(cluster, 1, backup, Taken(dict(base.entries)))


def missing(taken: Taken) -> set[tuple[int, int]]:
    return {(group, index) for group, live in taken.live.items() for index in live} - taken.entries.keys()


@pytest.mark.each_choice
@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize("has_restarted", [False, True], ids=["same term", "term is used again"])
def test_backup_has_the_messages_that_a_rollback_brought_back(nodes: int, has_restarted: bool) -> None:
    cluster = with_messages(3, nodes)
    disks = {node: copy.deepcopy(sim.disk.durable) for node, sim in cluster.world.nodes.items()}
    if has_restarted:
        restart_all(cluster)
    client = client_of(cluster, 1)
    client.amqp.consume(1, "q", "all", no_ack=True)
    step(cluster, client, 300)
    base = finish(cluster, 1, begin(cluster, 1))
    assert not base.entries
    restart_all(cluster, disks)
    for _ in range(3):  # all logs grow beyond the base
        restart_all(cluster)
    taken = increment(cluster, base)
    assert all(
        new.index >= old.index for new, old in zip(taken.header.groups, base.header.groups, strict=True)
    )
    assert (sum(each.messages for each in taken.header.groups), missing(taken)) == (3, set())


@pytest.mark.parametrize("is_remembered", [True, False])
def test_restarts_alone_cost_no_full_backup(is_remembered: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if not is_remembered:
        monkeypatch.setattr(incarnations, "INCARNATIONS_MAX", 2)
    cluster = with_messages(3)
    base = finish(cluster, 1, begin(cluster, 1))
    for _ in range(2):
        restart_all(cluster)
        assert publish(cluster, client_of(cluster, 1), "q") == [True]
    taken = increment(cluster, base)
    assert (taken.header.is_incremental, missing(taken)) == (is_remembered, set())
