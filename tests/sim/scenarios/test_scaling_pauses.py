"""How long commands wait while a cluster grows and shrinks. The time is simulated, so only the protocol counts."""

from functools import partial

import pytest

from cluster.membership.roster_changes import set_replicas
from cluster.roster import State
from tests.node.parts import host_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.members import drain, settle
from tests.sim.steps import wait

PERIOD_MS = 40
PAUSE_MS_MAX = 250
"""Far below the timers for elections and for lost batches."""


class Probes:
    """Each active member keeps one empty command in flight in each group."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._sent_ms: dict[tuple[int, int], int] = {}
        self._probe()

    def _probe(self) -> None:
        world = self._cluster.world
        for node in self._cluster.roster.ids(State.ACTIVE):
            host = host_of(self._cluster.cores[node])
            for gid, group in host.handles.items():
                if gid > self._cluster.shards and not group.pipeline.applied:
                    continue  # a new shard gets no queue before its first election
                if not group.pipeline.is_busy:
                    self._sent_ms[node, gid] = world.now_ms
                    group.submit(())
                waited_ms = world.now_ms - self._sent_ms.setdefault((node, gid), world.now_ms)
                assert waited_ms <= PAUSE_MS_MAX, f"node {node} waits for group {gid}"
            world.wake(world.nodes[node])
        world.after(PERIOD_MS, self._probe)


@pytest.mark.long
def test_no_command_waits_for_a_timer() -> None:
    cluster = SimCluster(3, nodes=1, shards=3)
    wait(cluster, 2_000)
    Probes(cluster)
    names = ["n1"]
    for added in ("ab", "cd"):
        for name in added:
            cluster.join(name)
        names += added
        settle(cluster, *names)
        wait(cluster, 7_000)  # for the leaders to follow
    for replicas in (5, 3):
        cluster.request(2, partial(set_replicas, replicas=replicas))
        wait(cluster, 2_000)
    drain(cluster, 5, "n1", "a")
    settle(cluster, *"bcd")
    wait(cluster, 2_000)
