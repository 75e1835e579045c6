"""A cluster in which some nodes get almost no processor time."""

from tests.management.watched import Watched
from tests.node.parts import known_leader
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.limits import Limits
from tests.sim.steps import client_of, declare, wait

ELECTION_TICKS = 20


def unwatched(nodes: int) -> SimCluster:
    """For a test that looks at no alarm."""
    cluster = SimCluster(1, nodes, 2, Limits(election_ticks=ELECTION_TICKS))
    wait(cluster, 2_500)
    assert cluster.is_placed()
    return cluster


def watch(nodes: int) -> Watched:
    watched = Watched(nodes, Limits(election_ticks=ELECTION_TICKS), step_ms=50)
    watched.run_until(watched.cluster.is_placed)
    watched.seen_alarms.clear()
    return watched


def with_queue(cluster: SimCluster) -> tuple[dict[int, SimClient], int]:
    """A client at each node, and the leader of the queue `q`."""
    clients = {node: client_of(cluster, node) for node in cluster.cores}
    declare(cluster, clients[1], "q", durable=True)
    record = cluster.cores[1].metadata.topology.queue("/", "q")
    assert record is not None
    return clients, known_leader(cluster.cores[1], record.group)


def starve(cluster: SimCluster, nodes: list[int], *, stop_ms: int, run_ms: int = 60) -> list[bool]:
    """Pause these nodes again and again, until the returned list is emptied."""
    world, is_on = cluster.world, [True]

    def stop() -> None:
        for node in nodes if is_on else ():
            world.pause(node)
        if is_on:
            world.after(stop_ms, go_on)

    def go_on() -> None:
        for node in nodes:
            world.resume(node)
        world.after(run_ms, stop)

    stop()
    return is_on
