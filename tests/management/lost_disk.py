"""Takes the disk from a simulated node."""

from tests.management.watched import Watched
from tests.sim.steps import wait


def lose_disk(watched: Watched, node: int) -> None:
    cluster = watched.cluster
    cluster.crash(node)
    wait(cluster, 10)  # until the peers have noticed
    cluster.resync(cluster.world.nodes[node])
    cluster.world.start(node)
