"""A simulated cluster whose queue is moved through the API."""

from typing import Any

from node.broker.metadata import changes
from node.broker.queues.moves.states import MoveStates
from node.message.properties import BasicProperties
from tests.management.api.simulated import SimulatedApi, apis_of
from tests.node.parts import snapshot_senders_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.moving import is_at_rest
from tests.sim.steps import client_of, declare, record_of, started, step, until, wait

QUEUE = "queues/%2F/q"
MOVE = f"{QUEUE}/move"
COUNT = 40


class Site:
    """A cluster whose queue `q` has the messages m0, m1 and so on, which are followed."""

    def __init__(self, arguments: dict[str, Any] | None = None, nodes: int = 3) -> None:
        self.cluster = cluster = started(nodes, 3)
        until(cluster, cluster.is_placed)
        add_user(cluster, "guest", "administrator")
        cluster.cores[1].submit(0, changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"))
        self.client = client = client_of(cluster, 1)
        declare(cluster, client, "q", arguments, durable=True)
        for number in range(COUNT):
            properties = BasicProperties(message_id=f"m{number}", headers={"x-trace": True})
            client.amqp.publish(1, "", "q", b"x" * 1000, properties=properties)
            step(cluster, client, 5)
        wait(cluster, 100)
        self.apis = apis_of(cluster)
        self.api = self.apis[1]
        self.source = record_of(cluster).group
        self.target, self.third = sorted({1, 2, 3} - {self.source})[:2]

    def begin(self, target: int = 0, bytes_per_s: int = 1 << 30) -> Any:
        for core in self.cluster.cores.values():
            snapshot_senders_of(core).limit.per_s = bytes_per_s
        answer = self.api("POST", MOVE, {"shard": target or self.target})
        assert answer.status == 200, answer.body
        return answer.json

    def begin_slowly(self) -> None:
        self.begin(bytes_per_s=20_000)
        until(self.cluster, lambda: self.copied_bytes() > 10_000)

    def copied_bytes(self) -> int:
        incoming = self.cluster.cores[1].shards[self.target].state_of(MoveStates).incoming
        return sum(copy.head.size_bytes for copy in incoming.by_uid.values())

    def rest(self) -> int:
        """Returns the queue's shard."""
        until(self.cluster, lambda: is_at_rest(self.cluster))
        return record_of(self.cluster).group


def move(site: Site) -> None:
    """Move the queue to the next shard, and wait until its former one has let it go."""
    record = record_of(site.cluster)
    target = record.group % 3 + 1
    site.begin(target)
    assert site.rest() == target
    sources = [
        core.shards[record.group] for core in site.cluster.cores.values() if record.group in core.shards
    ]
    until(site.cluster, lambda: not any(each.is_sealed(record.uid) for each in sources))


def add_user(cluster: SimCluster, name: str, tag: str) -> None:
    cluster.cores[1].submit(0, changes.add_user(0, name, b"", b"", (tag,)))
    cluster.world.wake(cluster.world.nodes[1])
    wait(cluster, 100)


def moves_at(api: SimulatedApi, user: str = "guest") -> Any:
    return api("GET", "cluster", user=user).json["queue_moves"]
