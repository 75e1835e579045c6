"""A publisher and a worker that go as fast as the cluster lets them."""

from collections import deque

from node.session.flow_control.unread_deliveries import SocketBacklog
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import step

WINDOW = 40
MEASURED_MS = 2000
JOB_MS = 2
"""A worker needs this time for a message."""


def connected(cluster: SimCluster, node: int) -> SimClient:
    """Connect a client to a node, and let the client declare the queue q."""
    client = SimClient(cluster, node)
    step(cluster, client)
    client.amqp.open_channel(1)
    client.amqp.declare(1, "q", durable=True)
    step(cluster, client)
    return client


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
