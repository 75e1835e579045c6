"""One message for many queues. Most of them take it in bulk, beside others that cannot at the moment."""

import random
from dataclasses import replace
from typing import TYPE_CHECKING

from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import BODY_BYTES, CHANNEL, Actor, Consumer, Publisher
from tests.sim.part import Part

if TYPE_CHECKING:
    from tests.sim.run import Run

EXCHANGE = "wide"
QUEUES_PER_SHARD = (10, 16)
AUDIENCES = 3
ARGUMENTS: tuple[Table, ...] = (
    *[{}] * 5,
    {"x-max-length": 10**6},
    {"x-max-length": 10**6, "x-overflow": "reject-publish"},
    {"x-max-length-bytes": 10**9},
    {"x-message-ttl": 10**9},
    {"x-max-priority": 3},
)
"""No run reaches these limits, so every queue must deliver every message."""


class WideFanout(Part):
    """A quarter of the queues has no audience, and gathers a backlog."""

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run)
        self._rng = rng
        self._names = tuple(f"wide{number}" for number in range(run.shards * rng.choice(QUEUES_PER_SHARD)))

    def queues(self) -> dict[str, Table]:
        self.run.bindings |= dict.fromkeys(self._names, EXCHANGE)
        return {name: dict(self._rng.choice(ARGUMENTS)) for name in self._names}

    def cast(self) -> list[Actor]:
        run, names = self.run, self._names
        routes = [*[(EXCHANGE, "", names)] * 4, ("", names[0], names[:1])]
        publishers = [Publisher(run, "announcer0", routes), RepeatingPublisher(run, "announcer1", routes)]
        for publisher in publishers:
            publisher.pace_ms *= 2
        return [
            *publishers,
            *[Audience(run, f"audience{n}", names[n :: AUDIENCES + 1]) for n in range(AUDIENCES)],
            *[Consumer(run, f"rival-{name}", name) for name in self._rng.sample(names, 2)],
        ]


class RepeatingPublisher(Publisher):
    """Gives most messages an x-dedup-id, and sends some of those twice."""

    def begin(self) -> None:
        super().begin()
        self._repeats: set[int] = set()  # by confirm number

    def publish(self) -> None:
        if self.rng.random() < 0.3:
            super().publish()
            return
        exchange, key, queues = self.rng.choice(self.routes)
        self.number += 1
        message = (self.channel, self.number)
        body = self.run.history.publish(message, queues, self.rng.choice(BODY_BYTES))
        properties = BasicProperties(headers={"x-dedup-id": f"{self.channel}-{self.number}"})
        self.sent[self.amqp.publish(CHANNEL, exchange, key, body, properties)] = message
        if self.rng.random() < 0.3:
            self._repeats.add(self.amqp.publish(CHANNEL, exchange, key, body, properties))

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Confirmed):
            event = replace(event, seqs=[seq for seq in event.seqs if seq not in self._repeats])
        super().handle(event)


class Audience(Actor):
    """Has a consumer on each of many queues, and mostly acks for all of them at once."""

    def __init__(self, run: Run, name: str, queues: tuple[str, ...]) -> None:
        super().__init__(run, name)
        self._queues = queues
        self._consumers: dict[int, str] = {}
        self._held: dict[int, tuple[str, Message]] = {}  # by delivery tag

    def begin(self) -> None:
        self._held = {}
        self._consumers = {self.run.new_number(): queue for queue in self._queues}
        self.amqp.qos(CHANNEL, self.rng.choice((0, 0, 2, 50)))
        for number, queue in self._consumers.items():
            self.amqp.consume(CHANNEL, queue, str(number))

    def act(self) -> None:
        roll = self.rng.random()
        if not self._held or roll < 0.2:
            return
        if roll < 0.3:
            del self._held[tag := self.rng.choice(list(self._held))]
            self.amqp.reject(CHANNEL, tag, requeue=True)
            return
        for tag in self._held if roll < 0.7 else [max(self._held)]:
            self.amqp.ack(CHANNEL, tag, multiple=roll >= 0.7)
        self.run.history.acked |= dict.fromkeys(self._held.values())
        self._held = {}

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Received) and isinstance(method := event.method, methods.BasicDeliver):
            run, number = self.run, int(method.consumer_tag)
            queue = self._consumers[number]
            is_current = run.is_current(self.client, run.groups[queue])
            message = run.history.deliver(
                number, queue, event.body, redelivered=method.redelivered, is_current=is_current
            )
            self._held[method.delivery_tag] = (queue, message)
            run.changes["wide deliveries"] += 1
