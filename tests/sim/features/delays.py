"""Messages that wait for their time: never early, once, and never lost."""

import random
from typing import TYPE_CHECKING

from node.message.properties import BasicProperties
from tests.amqp_client import Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import Actor, Consumer
from tests.sim.features.base import Feature, FeaturePublisher

if TYPE_CHECKING:
    from tests.sim.run import Run


class Delays(Feature):
    """x-delay and x-deliver-at."""

    name = "delay"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.waits: dict[Message, tuple[int, int]] = {}  # milliseconds, and a time
        run.history.unordered[self.name] = None

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self), Consumer(self.run, "consumer-delay", self.name)]

    def properties(self, message: Message) -> BasicProperties:
        rng = self.run.rng
        delay_ms, at_ms = rng.choice((0, 0, 1, 20, 300, 2_000)), 0
        if rng.random() < 0.3:
            at_ms = self.run.world.now_ms + rng.choice((-100, 10, 200, 1_500))
        self.waits[message] = (delay_ms, at_ms)
        return BasicProperties(headers={"x-delay": delay_ms, "x-deliver-at": at_ms})

    def confirmed(self, message: Message) -> None:
        """The broker has a message."""

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        delay_ms, at_ms = self.waits[message]
        arrival = self.arrival(message)
        now = max(self.run.model.groups[gid].ts for gid in self.run.homes[self.name])
        early_ms = max(arrival.ts + delay_ms, at_ms) - now
        if early_ms > 0:
            self.run.violate("delivered early", f"{message}: {early_ms} ms")
