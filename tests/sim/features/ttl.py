"""Messages that live for a time: none is handed out later, and none dies earlier."""

import random
from typing import TYPE_CHECKING, Any

from node.message.field_types import Table
from node.message.properties import BasicProperties
from tests.amqp_client import Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run


class TimeToLive(Plain):
    """x-message-ttl, and shorter or longer ones of single messages."""

    name = "ttl"
    reasons = ("expired",)

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.ttl_ms = rng.choice((0, 40, 400, 3_000))
        self.lives: dict[Message, int] = {}

    def arguments(self) -> Table:
        return {"x-message-ttl": self.ttl_ms}

    def clients(self) -> list[Actor]:
        consumers = [Consumer(self.run, "consumer-ttl", self.name) for _ in range(self.rng.randint(0, 1))]
        return [FeaturePublisher(self), Getter(self), *consumers]

    def properties(self, message: Message) -> BasicProperties:
        own_ms = self.run.rng.choice((None, None, 0, 30, 300, 5_000))
        self.lives[message] = self.ttl_ms if own_ms is None else min(own_ms, self.ttl_ms)
        return BasicProperties(expiration=None if own_ms is None else str(own_ms))

    def end_of(self, message: Message) -> int:
        """When a message expires, by the time of its group."""
        return self.arrival(message).ts + self.lives[message]

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        if isinstance(consumer, Getter):
            # It expires by the clock of the group that has the queue, which may have moved since the question.
            homes = self.run.homes[self.name][consumer.moves_before :]
            late_ms = min(consumer.asked_ts.get(group, 0) for group in homes) - self.end_of(message)
            if late_ms > 0:
                self.run.violate("expired and delivered", f"{message}: {late_ms} ms late")

    def dead(self, message: Message, death: dict[str, Any]) -> None:
        if death["reason"] == "expired" and death["time"] < self.end_of(message) // 1000:
            self.run.violate("expired early", f"{message}: {self.end_of(message)}, at {death['time']}")


class Getter(Consumer):
    """Knows the time of each group when it asks: whatever it is given is taken from the queue after that."""

    def __init__(self, feature: TimeToLive) -> None:
        super().__init__(feature.run, f"getter-{feature.name}", feature.name, mode="get")
        self.feature = feature
        self.asked_ts: dict[int, int] = {}
        self.moves_before = 0

    def asked(self) -> None:
        self.moves_before = len(self.run.homes[self.feature.name]) - 1
        self.asked_ts = {group: model.ts for group, model in self.run.model.groups.items()}
