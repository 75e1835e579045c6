"""The steps of a scripted scenario: start a cluster, let time pass, and use it through an AMQP client."""

from collections.abc import Callable

from node.broker.metadata.records import QueueRecord
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import Confirmed, ConnectionGone, Received
from tests.node.parts import groups_of
from tests.sim.cluster import SimClient, SimCluster

FULL = {"x-max-length": 1, "x-overflow": "reject-publish"}


def ready_cluster(seed: int = 1) -> SimCluster:
    """Three nodes that have elected their leaders."""
    cluster = SimCluster(seed)
    cluster.world.run(until_ms=cluster.world.now_ms + 4000)
    return cluster


def step(cluster: SimCluster, client: SimClient, ms: int = 500) -> None:
    """Send what the client has to say, and let time pass."""
    client.flush()
    cluster.world.run(until_ms=cluster.world.now_ms + ms)


def wait(cluster: SimCluster, ms: int) -> None:
    cluster.world.run(until_ms=cluster.world.now_ms + ms)


def started(nodes: int = 3, shards: int = 3) -> SimCluster:
    cluster = SimCluster(1, nodes, shards)
    wait(cluster, 1_500)
    return cluster


def client_of(cluster: SimCluster, node: int) -> SimClient:
    client = SimClient(cluster, node)
    step(cluster, client, 100)
    client.amqp.open_channel(1)
    client.amqp.confirm_select(1)
    step(cluster, client, 100)
    return client


def publish(cluster: SimCluster, client: SimClient, queue: str, count: int = 1, ms: int = 300) -> list[bool]:
    """Whether each message was confirmed, as far as the client was told in that time."""
    client.events.clear()
    for _ in range(count):
        client.amqp.publish(1, "", queue, b"x")
    step(cluster, client, ms)
    confirms = sorted((seq, e.ok) for e in client.events if isinstance(e, Confirmed) for seq in e.seqs)
    return [ok for _, ok in confirms]


def declare(cluster: SimCluster, client: SimClient, queue: str, arguments=None, **flags) -> None:
    client.amqp.declare(1, queue, arguments, **flags)
    step(cluster, client, 200)


def leaders(cluster: SimCluster) -> set[int]:
    return {n for n, core in cluster.cores.items() if any(g.leads for g in groups_of(core).values())}


def close_reason(client: SimClient) -> list[tuple[int, str]]:
    return [(e.reply_code, e.reply_text) for e in client.events if isinstance(e, ConnectionGone)]


def flags(client: SimClient) -> list[bool]:
    return [e.method.redelivered for e in client.events if isinstance(e, Received)]


def placed(nodes: int, shards: int) -> SimCluster:
    cluster = SimCluster(1, nodes, shards)
    for _ in range(30):
        cluster.world.run(until_ms=cluster.world.now_ms + 1000)
        if cluster.is_placed():
            return cluster
    raise AssertionError("the cluster has not settled")


def record_of(cluster: SimCluster, name: str = "q") -> QueueRecord:
    record = cluster.cores[cluster.running()[0]].metadata.topology.queue("/", name)
    assert record is not None
    return record


def until(cluster: SimCluster, holds: Callable[[], object], limit_ms: int = 20_000) -> None:
    deadline_ms = cluster.world.now_ms + limit_ms
    while not holds():
        assert cluster.world.now_ms < deadline_ms
        cluster.world.run(steps=1)


def run_until(cluster: SimCluster, holds: Callable[[], object]) -> None:
    for _ in range(5_000):
        if holds():
            return
        wait(cluster, 1)
    raise AssertionError("it never happened")


def with_messages(count: int, nodes: int = 3) -> SimCluster:
    cluster = started(nodes)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q", count) == [True] * count
    return cluster


def consume(cluster: SimCluster, node: int, queue: str = "slow") -> list[bytes]:
    client = client_of(cluster, node)
    client.amqp.consume(1, queue, no_ack=True)
    step(cluster, client, 1_000)
    return [event.body for event in client.events if isinstance(event, Received)]


def take_all(cluster: SimCluster, client: SimClient, queue: str) -> list[bytes]:
    client.events.clear()
    for _ in range(3):
        client.amqp.get(1, queue, no_ack=True)
    step(cluster, client, 100)
    assert isinstance(client.events[-1].method, methods.BasicGetEmpty)
    return [event.body for event in client.events if isinstance(event, Received)]


def submit_job(client: SimClient, queue: str, job: str, body: bytes = b"") -> None:
    client.amqp.publish(1, "", queue, body, BasicProperties(headers={"x-deduplication-header": job}))
