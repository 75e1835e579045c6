"""Messages for a backup to copy, and checks of what it took and released."""

from itertools import pairwise

from tests.amqp_client import Confirmed
from tests.node.parts import backups_of, groups_of, replica_set_of
from tests.sim.backups import Taken
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, declare, publish


class Load:
    """A publisher that never lets its shard come to rest."""

    def __init__(self, cluster: SimCluster, node: int) -> None:
        self.cluster, self.client = cluster, client_of(cluster, node)
        self.confirmed_ms: list[int] = []
        declare(cluster, self.client, f"load{node}", durable=True)
        self.client.on_event = self._on_event
        self._publish(f"load{node}")

    def _publish(self, queue: str) -> None:
        self.client.amqp.publish(1, "", queue, b"x")
        self.client.flush()
        self.cluster.world.after(3, lambda: self._publish(queue))

    def _on_event(self, event: object) -> None:
        if isinstance(event, Confirmed):
            self.confirmed_ms += [self.cluster.world.now_ms] * len(event.seqs)

    @property
    def gap_ms_max(self) -> int:
        return max(b - a for a, b in pairwise([*self.confirmed_ms, self.cluster.world.now_ms]))


def holds_nothing(cluster: SimCluster, node: int) -> bool:
    compactors = [group.compactor for group in groups_of(cluster.cores[node]).values()]
    return not any(each.checkpoint_pins or each._pinned_indexes for each in compactors)


def fill(cluster: SimCluster, prefix: str = "q") -> int:
    """Put messages into a new queue for each shard. Returns how many."""
    clients = {node: client_of(cluster, node) for node in cluster.running()}
    shards = set()
    for gid, placement in enumerate(cluster.roster.placements[1:], start=1):
        client, name = clients[placement.leader], f"{prefix}{gid}"
        declare(cluster, client, name, durable=True)
        assert publish(cluster, client, name, 2) == [True] * 2
        shards.add(cluster.cores[client.node].metadata.topology.queue("/", name).group)
    assert max(shards) == cluster.roster.shard_count
    return 2 * cluster.roster.shard_count


def spread() -> tuple[SimCluster, int]:
    cluster = formed(5)
    assert all(replica_set_of(core).gateways for core in cluster.cores.values())
    return cluster, fill(cluster)


def messages_in(taken: Taken) -> int:
    assert set(taken.entries) >= {(gid, index) for gid, live in taken.live.items() for index in live}
    return sum(position.messages for position in taken.header.groups)


def is_released(cluster: SimCluster) -> bool:
    return all(
        holds_nothing(cluster, node) and not backups_of(cluster.cores[node]).served
        for node in cluster.running()
    )
