"""Data of any release come to the floor of the versions before a node uses them, whichever nodes are away."""

import random

import pytest

from cluster.replication.version import FIRST, FLOOR
from cluster.types import METADATA_GROUP, EntryKind
from node.broker.metadata import changes
from node.broker.queues import commands
from node.broker.version import NEWEST, Behaviour
from node.management.view.node import NodeView
from tests.node.parts import groups_of, handles_of
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import lose
from tests.sim.recovery import await_service, carry_out, plan_at
from tests.sim.steps import client_of, consume, declare, publish, until, wait
from tests.sweeps import sweep

OLDER = (FIRST, *[each for each in Behaviour if each < FLOOR])
UID = 1 << 40


def stopped(seed: int, version: int, nodes: int = 3, replicas: int = 3) -> SimCluster:
    """An older release has confirmed five messages."""
    cluster = SimCluster(seed, nodes, 2, is_upgraded=True, old_version=version, replicas=replicas)
    wait(cluster, 2_000)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q", 5) == [True] * 5
    for node in cluster.running():
        cluster.crash(node)
    return cluster


def versions(cluster: SimCluster) -> set[int]:
    return {each.version for node in cluster.running() for each in handles_of(cluster.cores[node]).values()}


@pytest.mark.parametrize("seed", sweep(range(2 * len(OLDER)), sample=range(2)))
def test_old_data_come_up_without_a_node_that_returns_later(seed: int) -> None:
    """The nodes start within an election of each other, and one of them falls again on the way."""
    rng = random.Random(seed)
    cluster = stopped(seed, OLDER[seed % len(OLDER)], nodes=rng.choice((3, 3, 5)))
    missing, *present = rng.sample(list(cluster.world.nodes), len(cluster.world.nodes))

    def check_lease(sim, _turn) -> None:
        core = cluster.cores[sim.id]
        assert core.metadata.version >= FLOOR or not core.lease.is_valid

    cluster.world.on_flush.append(check_lease)
    for node in present:
        cluster.world.start(node)
        wait(cluster, rng.choice((0, 0, 300)))
    until(
        cluster,
        lambda: (
            any(each.leads for each in groups_of(cluster.cores[present[0]]).values())
            or FLOOR in versions(cluster)
        ),
    )
    cluster.crash(present[0])
    cluster.world.start(present[0])
    wait(cluster, 7_000)
    assert versions(cluster) == {FLOOR}
    assert publish(cluster, client_of(cluster, present[0]), "q", 2) == [True] * 2
    cluster.world.start(missing)
    wait(cluster, 4_000)
    assert versions(cluster) == {NEWEST}
    assert len(consume(cluster, missing, "q")) == 7


def test_missing_node_is_refused_with_its_old_program_and_taken_with_the_last_release() -> None:
    cluster = stopped(1, Behaviour.RELEASE_1_1)
    cluster.programs[3] = Behaviour.RELEASE_1_1
    for node in (1, 2, 3):
        cluster.world.start(node)
    wait(cluster, 5_000)
    assert not cluster.world.nodes[3].links_up
    cluster.crash(3)
    cluster.programs[3] = FLOOR
    cluster.world.start(3)
    wait(cluster, 5_000)
    assert versions(cluster) == {FLOOR}
    assert len(consume(cluster, 3, "q")) == 5


@pytest.mark.parametrize("replicas", [1, 3], ids=["gateway", "replica"])
def test_commands_wait_while_a_leader_of_the_last_release_keeps_a_group_below_the_floor(
    replicas: int,
) -> None:
    """Such a leader waits for all nodes."""
    cluster = stopped(1, Behaviour.RELEASE_1_1, nodes=5, replicas=replicas)
    cluster.programs |= dict.fromkeys((1, 2, 3, 5), FLOOR)
    for node in (1, 2, 3):
        cluster.world.start(node)
    wait(cluster, 5_000)
    cluster.world.start(4)
    core = cluster.cores[4]
    leader = cluster.cores[handles_of(cluster.cores[1])[1].leader]
    core.submit(METADATA_GROUP, changes.add_vhost(0, "v"))
    core.submit(1, commands.create_queue(0, UID, commands.QueueConfig().encode()))
    wait(cluster, 1_000)
    assert (core.metadata.version, core.lease.is_valid) == (Behaviour.RELEASE_1_1, False)
    assert not ("v" in core.metadata.vhosts.names() or leader.shards[1].has_queue(UID))
    assert handles_of(core)[1].pipeline.applied == 1
    assert "waits for a leader of 1.3" in NodeView(core).health.unready_reason()
    cluster.world.start(5)
    until(cluster, lambda: leader.shards[1].has_queue(UID) and "v" in core.metadata.vhosts.names())
    until(cluster, lambda: core.lease.is_valid)
    assert leader.shards[1].version == core.metadata.version == FLOOR


@pytest.mark.parametrize("version", [Behaviour.RELEASE_0_4, Behaviour.RELEASE_1_1])
def test_recovery_of_old_data_puts_the_floor_ahead_of_its_commands(version: int) -> None:
    cluster = stopped(1, version)
    lose(cluster, 2, 3)
    cluster.world.start(1)
    wait(cluster, 2_000)
    groups = groups_of(cluster.cores[1])
    ends = {gid: group.raft.last_index for gid, group in groups.items()}
    carry_out(cluster, 1, plan_at(cluster, 1, "n2", "n3"))
    for gid, group in groups.items():
        entries = group.raft.log.entries(ends[gid] + 1, group.raft.last_index + 1, 1 << 20)
        kinds = [entry.kind for entry in entries]
        assert kinds.index(EntryKind.VERSION) < kinds.index(EntryKind.BATCH)
    await_service(cluster, 1)
    assert len(consume(cluster, 1, "q")) == 5


def test_leader_never_proposes_a_lower_version_behind_a_higher_one() -> None:
    """A peer may fall between the two, and then the nodes agree only on the floor."""
    cluster = stopped(1, FLOOR, nodes=1)
    cluster.programs[1] = FLOOR
    cluster.world.start(1)
    wait(cluster, 2_000)
    group = groups_of(cluster.cores[1])[1]
    last_index = group.raft.last_index
    assert group.raise_version(FLOOR + 2) and group.raise_version(FLOOR + 1)
    assert group.raft.last_index == last_index + 1
