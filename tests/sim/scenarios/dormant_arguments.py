"""Changes a queue's arguments, and restarts its cluster with another program."""

from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from tests.sim.cluster import SimCluster
from tests.sim.steps import record_of, until, wait


def restart(cluster: SimCluster) -> None:
    cluster.crash(1)
    cluster.world.start(1)
    wait(cluster, 2_000)


def await_arguments(cluster: SimCluster, name: str = "q") -> None:
    wait(cluster, 100)
    record = record_of(cluster, name)
    shard = cluster.cores[1].shards[record.group]
    until(cluster, lambda: shard.arguments_of(record.uid)[0] == record.effective_arguments)


def change(cluster: SimCluster, arguments: dict) -> None:
    cluster.cores[1].submit(METADATA_GROUP, changes.change_queue(0, "/", "q", arguments))
    await_arguments(cluster)
