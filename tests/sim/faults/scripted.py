"""Faults that a scenario causes at a moment of its choice."""

from cluster.replication.envelope import Health
from node.control.usage_reports import DiskGauges
from tests.node.parts import health_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import wait

SLOW_MS = 300
GIB = 1 << 30


def cut(cluster: SimCluster, *pairs: tuple[int, int]) -> None:
    for a, b in pairs:
        cluster.world.cut(a, b)
        cluster.world.cut(b, a)


def set_delay(cluster: SimCluster, delay_ms: int) -> None:
    """Let each envelope between two nodes take exactly `delay_ms`."""
    for rules in cluster.world.rules.values():
        rules.delay_ms = (delay_ms, delay_ms)


def slow_down(cluster: SimCluster, node: int) -> None:
    """What a node sends takes long."""
    for (source, _), rules in cluster.world.rules.items():
        if source == node:
            rules.delay_ms = (SLOW_MS, SLOW_MS)


def set_free(cluster: SimCluster, node: int, free_bytes: int) -> None:
    """0: its alarm is on."""
    core = cluster.cores[node]
    core.loops.usage_reports._disk = DiskGauges(lambda _: GIB, lambda: free_bytes)
    health_of(core).set_shortage(Health(0) if free_bytes else Health.LOW_ON_DISK)


def lose(cluster: SimCluster, *nodes: int) -> None:
    for node in nodes:
        cluster.retire(node)
    cluster.world.heal()
    wait(cluster, 100)


def restart(cluster: SimCluster, node: int) -> None:
    cluster.crash(node)
    wait(cluster, 10)
    cluster.world.start(node)
    wait(cluster, 100)


def restart_all(cluster: SimCluster, disks: dict | None = None) -> None:
    for node, sim in cluster.world.nodes.items():
        cluster.crash(node)
        if disks is not None:
            sim.disk.durable = disks[node]
            sim.disk.crash(0)
    for node in cluster.world.nodes:
        cluster.world.start(node)
    wait(cluster, 3_000)
