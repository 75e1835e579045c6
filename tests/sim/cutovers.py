"""Halts the cutover of a queue, so that a test's clients can act in the middle of it."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from node.broker.metadata.records import MoveReason
from node.broker.queues.commands import sync_point
from node.broker.queues.moves import commands as moving
from node.session.topology.moving_queues import MovingQueues
from tests.node.parts import known_leader
from tests.sim.cluster import SimCluster
from tests.sim.steps import until

EACH_HALT = pytest.mark.parametrize("halt", ["before the seal", "before the claim", "before an abort"])


@contextmanager
def cutover(cluster: SimCluster, uid: int, halt: str) -> Iterator[None]:
    """Afterwards it has ended. Before the seal, the block must take less than `DRAIN_MS_MAX`."""
    cores, find = cluster.cores, cluster.cores[1].metadata.topology.queue_by_uid
    source, halted = find(uid).group, []
    target = source % cluster.shards + 1
    with pytest.MonkeyPatch.context() as patch:
        if halt == "before the claim":
            patch.setattr(MovingQueues, "_claim", lambda node, *_: node in halted or halted.append(node))
        else:
            patch.setattr(
                moving, "stop_publishing", lambda number, **_: halted.append(number) or sync_point(number)
            )
        cores[1].loops.moves.coordinator.begin(uid, source=source, target=target, reason=MoveReason.OPERATOR)
        cluster.world.wake(cluster.world.nodes[1])
        until(cluster, lambda: len(halted) == len(cores))
        move = cores[1].metadata.moves.last(uid)
        yield
    for node in cluster.running():
        if halt == "before the seal":
            cores[node].submit(source, moving.stop_publishing(0, uid, move.id))
        cluster.world.wake(cluster.world.nodes[node])
    until(cluster, lambda: not any(cores[node].frontend.moves.is_moving(uid) for node in cluster.running()))
    cluster.world.run(until_ms=cluster.world.now_ms + 200)
    assert find(uid) is None or find(uid).group == (source if halt == "before an abort" else target)


def counts_of(cluster: SimCluster, uid: int) -> tuple[int, int, int]:
    """Ready messages, unacknowledged ones, and consumers."""
    group = cluster.cores[1].metadata.topology.queue_by_uid(uid).group
    return cluster.cores[known_leader(cluster.cores[1], group)].shards[group].counts(uid)
