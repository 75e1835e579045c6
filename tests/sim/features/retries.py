"""A limit of deliveries: each that fails is counted, whoever leads, and after so many the message is a dead letter."""

import random
from typing import TYPE_CHECKING, Any

from node.message.field_types import Table
from tests.amqp_client import Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain, properties_of

if TYPE_CHECKING:
    from tests.sim.run import Run


class Retries(Plain):
    """x-delivery-limit, in some runs with x-delayed-retry."""

    name = "retry"
    is_open = True
    reasons = ("delivery_limit",)

    def __init__(self, run: "Run", rng: random.Random) -> None:
        super().__init__(run, rng)
        self.limit = rng.choice((0, 1, 2))
        self.is_delayed = rng.random() < 0.5

    def arguments(self) -> Table:
        arguments: Table = {"x-delivery-limit": self.limit}
        if self.is_delayed:
            arguments |= {
                "x-delayed-retry-type": "all",
                "x-delayed-retry-min": 30,
                "x-delayed-retry-max": 200,
            }
        return arguments

    def clients(self) -> list[Actor]:
        return [
            FeaturePublisher(self),
            *[RequeueingConsumer(self.run, f"consumer{number}-retry", self.name) for number in "12"],
        ]

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        headers: Any = properties_of(event).headers or {}
        count = headers.get("x-delivery-count", 0)
        known = self.run.history.returns.get((self.name, message), 0)
        if count > self.limit:
            self.run.violate("delivery limit", f"{message} failed {count} times, not {self.limit}")
        # An isolated node hands out what was taken from its consumer, until it learns of that.
        if count < known and self.run.is_current(consumer.client, consumer.group):
            self.run.violate("delivery count", f"{message} failed {known} times, says {count}")
        if count and not event.method.redelivered:
            self.run.violate("delivery count", f"{message} is new and failed {count} times")


class RequeueingConsumer(Consumer):
    """Returns most messages, so that many come to the limit."""

    def _settle_some(self) -> None:
        if self.rng.random() < 0.3:
            super()._settle_some()
            return
        tag = min(self.held)
        self.amqp.reject(CHANNEL, tag, requeue=True)
        self.returns.append(self.held.pop(tag))
