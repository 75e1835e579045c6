"""A publisher at full speed gets back-pressure on whole nodes: its consumers stay busy, and the queue stays short."""

from collections import deque

import pytest

from node.session.flow_control import consumer_lag
from node.session.flow_control.unread_deliveries import SocketBacklog
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.scenarios.test_cluster import ready_cluster, step
from tests.sweeps import sweep

WINDOW = 40
MEASURED_MS = 2000
JOB_MS = 2
"""A worker needs this time for a message."""


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    """All rates here are lower than in the product, so that the tests are short."""
    monkeypatch.setattr(consumer_lag, "FAST_ACKS_PER_S", 100)
    monkeypatch.setattr(consumer_lag, "FREE_CONFIRMS_PER_S", 100)


def connected(cluster: SimCluster, node: int) -> SimClient:
    """Connect a client to a node, and let the client declare the queue q."""
    client = SimClient(cluster, node)
    step(cluster, client)
    client.amqp.open_channel(1)
    client.amqp.declare(1, "q", durable=True)
    step(cluster, client)
    return client


def set_delay(cluster: SimCluster, delay_ms: int) -> None:
    """Let each envelope between two nodes take exactly `delay_ms`."""
    for rules in cluster.world.rules.values():
        rules.delay_ms = (delay_ms, delay_ms)


class Publisher:
    """Sends a new message for each confirm."""

    def __init__(self, client: SimClient) -> None:
        self.client = client
        self.count = 0
        client.on_event = self._on_event
        client.amqp.confirm_select(1, no_wait=True)
        self._publish(WINDOW)
        client.flush()

    def _on_event(self, event: ClientEvent) -> None:
        assert isinstance(event, Confirmed) and event.ok
        self._publish(len(event.seqs))

    def _publish(self, count: int) -> None:
        self.count += count
        for _ in range(count):
            self.client.amqp.publish(1, "", "q", b"")


class Worker:
    """A consumer that works on one message at a time."""

    def __init__(self, client: SimClient, prefetch: int = 2) -> None:
        self.client = client
        self.count = 0
        self._tags: deque[int] = deque()
        client.on_event = self._on_event
        client.amqp.qos(1, prefetch)
        client.amqp.consume(1, "q")
        client.flush()
        self._work()

    def _on_event(self, event: ClientEvent) -> None:
        if isinstance(event, Received):
            self._tags.append(event.method.delivery_tag)  # type: ignore[union-attr]  # nothing is returned

    def backlog(self, _conn: int) -> SocketBacklog:
        """As if it read each message only when it is its turn."""
        return SocketBacklog(self.count + len(self._tags), len(self._tags))

    def _work(self) -> None:
        if self._tags:
            self.count += 1
            self.client.amqp.ack(1, self._tags.popleft())
            self.client.flush()
        self.client.cluster.world.after(JOB_MS, self._work)


def _working(
    publish_at: int, work_at: list[int], delay_ms: int
) -> tuple[SimCluster, Publisher, list[Worker]]:
    """A cluster in which a publisher and workers have been busy for some seconds."""
    cluster = ready_cluster()
    set_delay(cluster, delay_ms)
    connected(cluster, 1)  # node 1 leads the queue, because its client declares the queue first
    client, *others = [connected(cluster, node) for node in (publish_at, *work_at)]
    workers = [Worker(other) for other in others]
    publisher = Publisher(client)
    step(cluster, client, 6000)
    return cluster, publisher, workers


@pytest.mark.long
@pytest.mark.parametrize(
    ("publish_at", "work_at", "delay_ms"),
    sweep(
        [(1, [1], 2), (1, [2], 2), (2, [1], 2), (3, [1], 2), (2, [3], 2), (1, [1, 2, 3], 0)],
        sample=[(1, [1], 2), (2, [3], 2)],
    ),
)
def test_workers_stay_busy_while_the_publisher_waits_for_them(
    publish_at: int, work_at: list[int], delay_ms: int
) -> None:
    """It does not matter on which nodes the publisher and the workers are."""
    cluster, publisher, workers = _working(publish_at, work_at, delay_ms)
    before = sum(worker.count for worker in workers)
    cluster.world.run(until_ms=cluster.world.now_ms + MEASURED_MS)
    done = sum(worker.count for worker in workers)
    busy_ms, waiting_ms = [count * JOB_MS / len(workers) for count in (done - before, publisher.count - done)]
    assert busy_ms > 0.85 * MEASURED_MS
    assert waiting_ms < consumer_lag.TARGET_DELAY_MS_MAX


def test_node_becomes_a_lazy_follower_again_when_its_publisher_has_gone() -> None:
    cluster, publisher, _ = _working(2, [1], 2)
    machines = cluster.cores[2].queues.values()
    assert any(machine.serves() for machine in machines)
    publisher.client.drop()
    step(cluster, publisher.client, 2000)
    assert not any(machine.serves() for machine in machines)
