"""A publisher that sends again what was not confirmed, under the same ids: each message is there once."""

from node.message.properties import BasicProperties
from tests.sim.checks.history import Message
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain


class Dedup(Plain):
    """x-dedup-id."""

    name = "dedup"

    def clients(self) -> list[Actor]:
        return [
            RepublishingPublisher(self),
            *[Consumer(self.run, "consumer-dedup", self.name) for _ in range(2)],
        ]

    def properties(self, message: Message) -> BasicProperties:
        channel, number = message
        return BasicProperties(headers={"x-dedup-id": f"{channel}-{number}"})


class RepublishingPublisher(FeaturePublisher):
    """Republishes its unconfirmed messages after a reconnect."""

    def __init__(self, feature: Dedup) -> None:
        super().__init__(feature)
        self.again: list[Message] = []

    def act(self) -> None:
        if self.sent and self.client is not None and self.rng.random() < 0.3:
            self.client.drop()  # faults alone seldom come between a commit and its confirm
            return
        again, self.again = self.again, []
        self.feature.count("repeated", len(again))
        for message in again:
            body = b"<%d:%d>" % message
            body += b"." * (self.run.history.sizes[message] - len(body))
            seq = self.amqp.publish(CHANNEL, "", self.feature.name, body, self.feature.properties(message))
            self.sent[seq] = message
        super().act()

    def gone(self) -> None:
        self.again += self.sent.values()
        super().gone()
