"""Moves a queue to another shard, with clients that use it meanwhile."""

from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received, Replied
from tests.sim.checks.queues import audit
from tests.sim.cluster import SimClient, SimCluster
from tests.sim.steps import client_of, declare, record_of, started, step, until, wait


class Stream:
    """One channel publishes numbers to a queue all the time, and another, or the same, consumes and acks them."""

    def __init__(
        self, publisher: SimClient, consumer: SimClient, queue: str = "q", period_ms: int = 4
    ) -> None:
        self.publisher, self.consumer, self.queue, self.period_ms = publisher, consumer, queue, period_ms
        self.sent = 0
        self.confirmed: list[int] = []
        self.received: list[int] = []
        self.surprises: list[ClientEvent] = []
        self.is_running = True
        publisher.on_event = consumer.on_event = self._on_event
        consumer.amqp.qos(1, 10)
        consumer.amqp.consume(1, queue, "c")
        consumer.flush()
        self._publish()

    def _publish(self) -> None:
        if self.is_running and self.publisher.is_open:
            self.sent += 1
            self.publisher.amqp.publish(1, "", self.queue, b"%d" % self.sent)
            self.publisher.flush()
            self.publisher.cluster.world.after(self.period_ms, self._publish)

    def _on_event(self, event: ClientEvent) -> None:
        match event:
            case Confirmed(ok=True):
                self.confirmed += event.seqs
            case Received(method=methods.BasicDeliver(redelivered=False)):
                self.received.append(int(event.body))
                self.consumer.amqp.ack(1, event.method.delivery_tag)
            case Replied(method=methods.BasicQosOk() | methods.BasicConsumeOk()):
                pass
            case _:
                self.surprises.append(event)

    def check(self) -> None:
        self.is_running = False
        wait(self.publisher.cluster, 500)
        assert not self.surprises
        assert self.received == sorted(self.confirmed) == list(range(1, self.sent + 1))


def begin(cluster: SimCluster) -> tuple[int, int]:
    """Returns the source and the target."""
    record = record_of(cluster)
    target = record.group % cluster.shards + 1
    cluster.cores[1].loops.moves.coordinator.begin(record.uid, source=record.group, target=target)
    cluster.world.wake(cluster.world.nodes[1])
    return record.group, target


def holders(cluster: SimCluster) -> set[int]:
    uid = record_of(cluster).uid
    cores = [cluster.cores[node] for node in cluster.running()]
    return {gid for core in cores for gid, machine in core.shards.items() if machine.has_queue(uid)}


def is_at_rest(cluster: SimCluster) -> bool:
    cores = [cluster.cores[node] for node in cluster.running()]
    return not any(
        core.metadata.moves.plans or core.metadata.moves.active or core.frontend.moves.has_work
        for core in cores
    )


def with_queue(nodes: int = 3, shards: int = 2) -> tuple[SimCluster, SimClient]:
    cluster = started(nodes, shards)
    until(cluster, cluster.is_placed)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    client.amqp.get(1, "q")  # so that its shard has it
    step(cluster, client, 100)
    client.events.clear()
    return cluster, client


def filled(count: int, arguments: dict | None = None, nodes: int = 3) -> tuple[SimCluster, int]:
    cluster = started(nodes, 2)
    until(cluster, cluster.is_placed)
    client = client_of(cluster, 1)
    declare(cluster, client, "q", arguments or {}, durable=True)
    client.amqp.bind(1, "q", "amq.fanout", "")
    for number in range(count):
        client.amqp.publish(1, "amq.fanout", f"k{number % 7}", b"%d" % number)
        if number % 50 == 0:
            step(cluster, client, 5)
    step(cluster, client, 100)
    return cluster, record_of(cluster).uid


def arrive(cluster: SimCluster, target: int) -> None:
    until(cluster, lambda: record_of(cluster).group == target and is_at_rest(cluster))
    assert holders(cluster) == {target}
    for node in cluster.running():
        for machine in cluster.cores[node].shards.values():
            audit(f"n{node}", machine)


def send(cluster: SimCluster, node: int, queue: str, *bodies: bytes) -> None:
    client = client_of(cluster, node)
    for body in bodies:
        client.amqp.publish(1, "", queue, body)
    step(cluster, client, 100)
    assert sum(len(each.seqs) for each in client.events if isinstance(each, Confirmed) and each.ok) == len(
        bodies
    )


def take_all_after_move(cluster: SimCluster, node: int) -> list[bytes]:
    """Once no move is active, what a new consumer of `q` gets. It shows that a new message passes, too."""
    until(cluster, lambda: is_at_rest(cluster))
    client = client_of(cluster, node)
    client.amqp.consume(1, "q", no_ack=True)
    step(cluster, client, 3_000)
    send(cluster, node, "q", b"new")
    wait(cluster, 300)  # for the batch of acks
    client.drop()
    *bodies, last = [event.body for event in client.events if isinstance(event, Received)]
    assert last == b"new"
    return bodies
