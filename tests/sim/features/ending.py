"""Queues that end right after a reject: by a delete, with their consumer, or by x-expires. The dead letters arrive."""

from typing import Any

from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Received, Replied
from tests.sim.checks.history import Message
from tests.sim.clients.actors import BODY_BYTES, CHANNEL, Actor, Consumer
from tests.sim.features.base import Feature, properties_of

ENDS = ("delete", "auto-delete", "expires")
LEFT_MS = 1_000
"""A queue whose client was interrupted expires after so long."""


class EndingQueues(Feature):
    """In the history, the messages of all the short-lived queues count as those of the feature's own."""

    name = "ending"
    reasons = ("rejected",)

    def clients(self) -> list[Actor]:
        self.homes: dict[Message, str] = {}
        return [Quitter(self, f"quitter{number}") for number in range(3)]

    def on_dead_letter(self, _: Consumer, message: Message, event: Received) -> None:
        headers: Any = properties_of(event).headers
        if [death["queue"] for death in headers["x-death"]] != [self.homes[message]]:
            self.run.violate("x-death", f"{message} of {self.homes[message]}: {headers}")
        self.count("rejected")


class Quitter(Actor):
    """Fills a new queue, rejects all its messages, and ends it at once. The answer shows that they were rejected."""

    def __init__(self, feature: EndingQueues, name: str) -> None:
        super().__init__(feature.run, name)
        self.feature = feature
        self.queue = self.end = ""
        self.messages: list[Message] = []
        self.missing = 0

    def act(self) -> None:
        assert self.client is not None
        history = self.run.history
        if self.queue:
            return
        channel, self.end = history.new_channel(), self.rng.choice(ENDS)
        self.queue, self.missing = f"ending-{channel}", self.rng.randint(1, 4)
        self.messages = [(channel, number + 1) for number in range(self.missing)]
        arguments = {
            "x-dead-letter-exchange": "",
            "x-dead-letter-routing-key": self.feature.dead_letter_queue,
            "x-expires": 1 if self.end == "expires" else LEFT_MS,
        }
        self.amqp.declare(CHANNEL, self.queue, arguments, durable=True, auto_delete=self.end == "auto-delete")
        self.amqp.consume(CHANNEL, self.queue, self.queue)
        for message in self.messages:
            self.feature.homes[message] = self.queue
            body = history.publish(message, (self.feature.name,), self.rng.choice(BODY_BYTES))
            self.amqp.publish(CHANNEL, "", self.queue, body)

    def handle(self, event: ClientEvent) -> None:
        match event:
            case Received(method=methods.BasicDeliver(delivery_tag=tag)):
                self.missing -= 1
                self.amqp.reject(CHANNEL, tag, requeue=False)
                if not self.missing and self.end == "delete":
                    self.amqp.delete(CHANNEL, self.queue)
                elif not self.missing:
                    self.amqp.cancel(CHANNEL, self.queue)
            case Replied(method=methods.QueueDeleteOk() | methods.BasicCancelOk()):
                for message in self.messages:
                    self.run.history.settled[self.feature.name, message] = None
                    self.run.history.rejected[self.feature.name, message] = None
                self.queue = ""

    def gone(self) -> None:
        self.queue = ""
