"""Rounds from a simulated cluster, and what a copy must be after one."""

from collections.abc import Iterator
from typing import Any

from cluster.backup.export import Pause
from cluster.backup.manager import Backup
from cluster.backup.rounds import RoundRequest
from cluster.backup.stream import End, Header, encode
from cluster.replication import checkpoint
from cluster.standby.follower import Follower, Outcome
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.machine import QueueMachine
from node.broker.version import NEWEST
from tests.cluster.standby.memory_copy import MemoryCopy
from tests.node.parts import backups_of, groups_of
from tests.sim.checks.queues import state_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, publish, step, wait


def standby() -> tuple[Follower, MemoryCopy]:
    copy = MemoryCopy()
    return Follower(copy, NEWEST), copy


def begin_round(cluster: SimCluster, request: RoundRequest, node: int = 1, cluster_id: str = "c") -> Backup:
    return backups_of(cluster.cores[node]).begin_round(
        cluster_id=cluster_id, cluster_name="c", request=request
    )


def frames(cluster: SimCluster, backup: Backup, node: int = 1, **header: Any) -> Iterator[bytes]:
    """`header`: fields that replace those of the header."""
    manager = backups_of(cluster.cores[node])
    try:
        while (record := manager.read(backup)) is not None:
            cluster.world.wake(cluster.world.nodes[node])
            if record is Pause.WAIT:
                wait(cluster, 5)
            elif record is not Pause.YIELD:
                yield encode(record._replace(**header) if isinstance(record, Header) else record)
        yield encode(End())
    finally:
        manager.end(backup)


def answer(cluster: SimCluster, follower: Follower, node: int = 1, **header: Any) -> bytes:
    return b"".join(frames(cluster, begin_round(cluster, follower.begin(), node), node, **header))


def follow(cluster: SimCluster, follower: Follower, node: int = 1, **header: Any) -> Outcome:
    outcome = follower.feed(answer(cluster, follower, node, **header))
    assert outcome is not None
    return outcome


def check_equal(cluster: SimCluster, copy: MemoryCopy) -> None:
    """The copy has the state of a cluster whose queues have not changed since, and all its live entries."""
    assert copy.instant is not None
    assert len(copy.instant.groups) == cluster.roster.shard_count + 1
    for gid, cut in enumerate(copy.instant.groups):
        group = max(cluster.replicas(gid).values(), key=lambda each: each.applied)
        machine = QueueMachine(1) if gid else MetadataMachine(1)
        machine.version = cut.version
        checkpoint.restore(sorted(copy.rows[gid].items()), cut.index, checkpoint.GroupState(machine))
        assert state_of(machine) == state_of(group.machine)
        assert set(machine.live()) <= set(copy.entries[gid])
        assert max(copy.entries[gid], default=0) <= cut.index


def replace_messages(cluster: SimCluster) -> None:
    client = client_of(cluster, 1)
    client.amqp.purge(1, "q")
    step(cluster, client, 100)
    assert publish(cluster, client, "q", 2) == [True] * 2
    for group in groups_of(cluster.cores[1]).values():
        group.compactor.request_checkpoint()
    wait(cluster, 100)
