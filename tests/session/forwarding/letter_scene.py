"""A queue with a dead letter exchange, and targets in its own shard and in another."""

from typing import Any

from node.broker.metadata.changes import change_queue
from node.broker.queues.state.books import EXITS_FROM_OUTBOX
from node.broker.queues.state.waiting_letters import Obstacle
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.session.topology.queue_creation import arguments_command
from tests.session.loopback import Loopback

SOURCE = "source"
NEAR, FAR = "nearby", "far"  # in the shard of SOURCE, and in another: see Loopback.place
HOLDS_ONE = {"x-max-length": 1, "x-overflow": "reject-publish"}


class Scene:
    """The queue SOURCE gets all that is published to amq.fanout, and sends its dead letters to the exchange `dead`."""

    def __init__(self, exchange_type: str | None = "direct", **arguments: Any) -> None:
        self.broker = Loopback()
        self.client = self.broker.connect().login().open()
        if exchange_type:
            self.declare_exchange(exchange_type)
        named = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
        self.declare(SOURCE, {"x-dead-letter-exchange": "dead", **named})
        self.client.call(m.QueueBind(queue=SOURCE, exchange="amq.fanout"), m.QueueBindOk)
        record = self.broker.metadata.topology.queue("/", SOURCE)
        assert record is not None
        self.uid, self.group = record.uid, record.group
        self.machine = self.broker.machines[self.group]

    def declare_exchange(self, kind: str) -> None:
        self.client.call(m.ExchangeDeclare(exchange="dead", type=kind), m.ExchangeDeclareOk)

    def declare(self, queue: str, arguments: dict[str, Any] | None = None) -> None:
        self.client.call(
            m.QueueDeclare(queue=queue, durable=True, arguments=arguments or {}), m.QueueDeclareOk
        )

    def bind(self, queue: str, arguments: dict[str, Any] | None = None, key: str = "") -> None:
        self.declare(queue, arguments)
        self.client.call(m.QueueBind(queue=queue, exchange="dead", routing_key=key or queue), m.QueueBindOk)

    def change(self, **arguments: Any) -> None:
        named = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
        self.broker.submit_elsewhere(0, change_queue(0, "/", SOURCE, named))
        self.broker.run()
        self.broker.submit_elsewhere(self.group, arguments_command(self.broker.metadata, self.uid, 0))
        self.broker.run()

    def reject(self, key: str, *bodies: bytes, headers: dict[str, Any] | None = None) -> None:
        for body in bodies:
            self.client.publish(key, body, exchange="amq.fanout", properties=BasicProperties(headers=headers))
            self.client.send(1, m.BasicGet(queue=SOURCE))
            (got,) = self.client.take()
            self.client.send(1, m.BasicReject(delivery_tag=got.method.delivery_tag, requeue=False))

    def expire(self, key: str, *bodies: bytes) -> None:
        self.client.publish(key, *bodies, exchange="amq.fanout", properties=BasicProperties(expiration="0"))

    def take(self, queue: str) -> list[bytes]:
        """What the queue has now."""
        bodies = []
        while True:
            self.client.send(1, m.BasicGet(queue=queue, no_ack=True))
            (got,) = self.client.take()
            if not isinstance(got.method, m.BasicGetOk):
                return bodies
            bodies.append(got.body)

    def drain(self, queue: str) -> list[bytes]:
        """Also what comes in time."""
        bodies = []
        for _ in range(20):
            bodies += self.take(queue)
            self.broker.tick(1000)
        return bodies

    def waiting(self) -> list[tuple[Obstacle, int]]:
        waiting = self.machine.waiting_letters(self.uid)
        return [(Obstacle(each.obstacle), each.messages) for each in waiting.summary()] if waiting else []

    def fates(self) -> dict[str, int]:
        books = self.machine.books(self.uid)
        assert books is not None
        return books.by_reason(EXITS_FROM_OUTBOX)

    def holds_nothing(self) -> bool:
        for machine in self.broker.machines.values():
            machine.live().count_all()
        return not any(machine.live() for machine in self.broker.machines.values())
