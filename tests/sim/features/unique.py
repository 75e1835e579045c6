"""Unique jobs. A worker publishes the id of each job twice more: before its ack, and right behind it.

The first is a duplicate, and must never be delivered. The second must not be lost. Only the first delivery of a job
does this, so no two workers ever publish the same id.
"""

import random
from typing import TYPE_CHECKING

from node.broker.version import Behaviour
from node.message.field_types import Table
from node.message.properties import BasicProperties
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

HEADER = "x-deduplication-header"


class UniqueJobs(Plain):
    name = "unique"
    since = Behaviour.RELEASE_1_1

    def __init__(self, run: "Run", rng: random.Random) -> None:
        super().__init__(run, rng)
        self.ids: dict[Message, str] = {}  # but for the duplicates
        self.duplicates: list[Message] = []  # confirmed while their job was unacked
        self.is_calm = False

    def arguments(self) -> Table:
        return {"x-message-deduplication": True}

    def clients(self) -> list[Actor]:
        return [FeaturePublisher(self), Worker(self), Worker(self)]

    def properties(self, message: Message) -> BasicProperties:
        return BasicProperties(headers={HEADER: self.ids.setdefault(message, str(message))})

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        is_first = message in self.ids and not event.method.redelivered
        if isinstance(consumer, Worker) and is_first and not self.is_calm:
            consumer.repeat(event.method.delivery_tag)

    def calm_down(self) -> None:
        self.is_calm = True

    def check(self) -> None:
        for message in self.duplicates:
            require((self.name, message) not in self.run.history.delivered, "not unique", f"{message}")


class Worker(Consumer):
    def __init__(self, feature: UniqueJobs) -> None:
        super().__init__(feature.run, "worker-unique", feature.name)
        self.feature = feature

    def begin(self) -> None:
        self.channel, self.published = self.run.history.new_channel(), 0
        self.sent: dict[
            int, tuple[Message, int]
        ] = {}  # by confirm number; a duplicate has the tag of its job
        self.repeated: dict[int, str] = {}  # by tag, the jobs whose duplicates are confirmed
        self.amqp.confirm_select(CHANNEL)
        super().begin()

    def repeat(self, tag: int) -> None:
        self._publish(self.feature.ids[self.held[tag]], tag)

    def _publish(self, job_id: str, tag: int) -> Message:
        self.published += 1
        message = (self.channel, self.published)
        body = self.run.history.publish(message, (self.queue,), 0)
        properties = BasicProperties(headers={HEADER: job_id})
        self.sent[self.amqp.publish(CHANNEL, "", self.queue, body, properties)] = (message, tag)
        return message

    def act(self) -> None:
        awaited = {tag for _, tag in self.sent.values()}
        for tag in [tag for tag in self.held if tag not in awaited]:
            self._ack([tag], singly=True)
            if (
                (job_id := self.repeated.pop(tag, None))
                and not self.feature.is_calm
                and self.rng.random() < 0.5
            ):
                self.feature.ids[self._publish(job_id, 0)] = job_id

    def handle(self, event: ClientEvent) -> None:
        if not isinstance(event, Confirmed):
            super().handle(event)
            return
        for message, tag in map(self.sent.pop, event.seqs):
            if event.ok and not tag:
                self.run.history.confirm(message)
                self.feature.count("submitted again")
            elif event.ok and tag in self.held:
                self.repeated[tag] = self.feature.ids[self.held[tag]]
                self.feature.duplicates.append(message)
                self.feature.count("dropped")
