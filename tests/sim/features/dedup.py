"""A publisher that sends again what was not confirmed, under the same ids: each message is there once."""

import random
from typing import TYPE_CHECKING

from node.broker.queues.dedup_summary import DISPLACED_MS
from node.broker.queues.state import dedup
from node.broker.queues.state.digest_log import IDS_PER_CHUNK
from node.message.properties import BasicProperties
from tests.amqp_client import ClientEvent, Confirmed
from tests.sim.checks.history import Message
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

LATEST_IDS = (128, 256)
"""In place of `IDS_MAX`. Still more than other queues get, whose checks do not allow for a jump of the clocks."""
LATE_RESENDS = 3


class Dedup(Plain):
    """x-dedup-id. With the trait "many ids", the first ids are displaced before the faults, and resent after them."""

    name = "dedup"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self._displacing_count = 0
        self._displaced: list[Message] = []
        if "many ids" in run.traits:
            latest = random.Random(f"latest ids of {run.seed}").choice(LATEST_IDS)
            run.limits.constants.append((dedup, "IDS_MAX", latest))
            self._displacing_count = latest + IDS_PER_CHUNK

    def prepare(self) -> None:
        if not self._displacing_count:
            return
        run = self.run
        self._begun_ts = self.model.ts
        publisher = BulkPublisher(self, self._displacing_count)
        run.until(lambda: publisher.confirms >= publisher.total, "many ids are confirmed")
        with run.step_of_its_own():
            publisher.stop()
        confirmed = [each for each in run.history.confirmed if self.name in run.history.targets[each]]
        self._displaced = confirmed[:LATE_RESENDS]

    def finish(self) -> None:
        """The history notices a second copy when the queue is drained. A jump of the clocks may have ended the ids."""
        run = self.run
        if not self._displaced:
            return
        if max(each.ts for each in run.model.groups.values()) - self._begun_ts < DISPLACED_MS // 2:
            resender = LateResender(self, self._displaced)
            run.until(lambda: resender.stopped, "the late resends are confirmed")
            self.count("resent after many ids", len(self._displaced))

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
            self.sent[_send(self, self.feature, message)] = message
        super().act()

    def gone(self) -> None:
        self.again += self.sent.values()
        super().gone()


class BulkPublisher(FeaturePublisher):
    """Publishes small messages until `total` are confirmed."""

    def __init__(self, feature: Dedup, total: int) -> None:
        super().__init__(feature, f"bulk-{feature.name}")
        self.total = total

    def act(self) -> None:
        for _ in range(self.total - self.confirms - len(self.sent)):
            self.number += 1
            message = (self.channel, self.number)
            self.run.history.publish(message, (self.feature.name,), 0)
            self.sent[_send(self, self.feature, message)] = message


class LateResender(Actor):
    """Sends confirmed messages again, and stops when the last of them is answered."""

    def __init__(self, feature: Dedup, messages: list[Message]) -> None:
        super().__init__(feature.run, f"resender-{feature.name}")
        self._feature, self._messages = feature, messages
        self._unanswered: set[int] = set()

    def begin(self) -> None:
        self.amqp.confirm_select(CHANNEL)
        self._unanswered = {_send(self, self._feature, each) for each in self._messages}

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Confirmed):
            self._unanswered -= {*event.seqs}
            if not self._unanswered:
                self.stop()


def _send(actor: Actor, feature: Dedup, message: Message) -> int:
    """Publish a message that the history knows. Returns the number that its confirm will have."""
    history = actor.run.history
    body = (history.form % message).ljust(history.sizes[message], b".")
    return actor.amqp.publish(CHANNEL, "", feature.name, body, feature.properties(message))
