"""Unique jobs, in three queues. Only the first delivery of a job leads to requests for it, so no two clients compete.

- `unique`: a worker publishes the id before its ack, which must be dropped, and right behind it, which must not.
- `latest`, unique until delivered and ordered by id: a request must not be lost once a consumer has seen the job. A
  second one must be dropped while the job still runs.
- `handed-out`, whose consumers do not ack: another client asks for each job that they get, and none may be dropped.
"""

import random
from typing import TYPE_CHECKING

from node.broker.queues.state.books import Exit
from node.message.field_types import Table
from node.message.properties import BasicProperties
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import CHANNEL, UNCONFIRMED_MAX, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

if TYPE_CHECKING:
    from tests.sim.run import Run

HEADER = "x-deduplication-header"


class UniqueQueue(Plain):
    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.ids: dict[Message, str] = {}  # but for the duplicates
        self.duplicates: list[Message] = []  # confirmed while their job was unacked
        self.is_calm = False

    def arguments(self) -> Table:
        return {"x-message-deduplication": True, "x-unique-until": "acked"}

    def properties(self, message: Message) -> BasicProperties:
        return BasicProperties(headers={HEADER: self.ids.setdefault(message, str(message))})

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        is_first = message in self.ids and not event.method.redelivered
        if is_first and not self.is_calm:
            self.seen(consumer, message, event)

    def seen(self, consumer: Consumer, message: Message, event: Received) -> None:
        """A job came to a client for the first time."""
        raise NotImplementedError

    def calm_down(self) -> None:
        self.is_calm = True

    def check(self) -> None:
        for message in self.duplicates:
            require((self.name, message) not in self.run.history.delivered, "not unique", f"{message}")


class UniqueJobs(UniqueQueue):
    """The feature of the swarm. It brings the other two queues along."""

    name = "unique"

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.others = (UntilDelivered(run, rng), HandedOut(run, rng))

    def queues(self) -> dict[str, Table]:
        return super().queues() | {each.name: each.arguments() for each in self.others}

    def clients(self) -> list[Actor]:
        others = [actor for each in self.others for actor in each.cast()]
        return [FeaturePublisher(self), Worker(self), Worker(self), *others]

    def seen(self, consumer: Consumer, _message: Message, event: Received) -> None:
        if isinstance(consumer, Worker):
            consumer.publish_job(event.method.delivery_tag, is_duplicate=True)

    def calm_down(self) -> None:
        super().calm_down()
        for each in self.others:
            each.calm_down()

    def check(self) -> None:
        super().check()
        for each in self.others:
            each.check()


class UntilDelivered(UniqueQueue):
    name = "latest"

    def arguments(self) -> Table:
        """In half of the runs, it relies on the default."""
        until: Table = {"x-unique-until": "delivered"} if self.run.seed % 2 else {}
        return {"x-message-deduplication": True, "x-order-by": f"header:{HEADER}"} | until

    def clients(self) -> list[Actor]:
        self.run.history.unordered[self.name] = None
        self.requester = Requester(self)
        consumer = Consumer(self.run, "consumer-latest", self.name, mode=self.run.rng.choice(("ack", "get")))
        return [self.requester, Worker(self, submits_after_acks=False), consumer]

    def seen(self, consumer: Consumer, message: Message, event: Received) -> None:
        if self.run.rng.random() < 0.4:
            return
        if isinstance(consumer, Worker):
            consumer.publish_job(event.method.delivery_tag, is_duplicate=False)
        else:  # by then, the job may have been requeued
            self.requester.wanted.append(self.ids[message])


class HandedOut(UniqueQueue):
    """Its consumers may lose messages, so only its books can tell of a drop."""

    name = "handed-out"

    def clients(self) -> list[Actor]:
        self.run.history.may_lose[self.name] = None
        self.requester = Requester(self)
        return [self.requester, Taker(self.run, "taker", self.name, mode="no_ack")]

    def seen(self, _consumer: Consumer, message: Message, _event: Received) -> None:
        if self.requester.is_open and self.run.rng.random() < 0.7:
            self.requester.wanted.append(self.ids[message])
            self.requester.publish()
            self.requester.flush()

    def check(self) -> None:
        for core in self.run.cluster.cores.values():
            record = core.metadata.topology.queue("/", self.name)
            machine = core.shards.get(record.group) if record else None
            if record and machine and (queue := machine.stored_queues().get(record.uid)):
                dropped = queue.books.left.get(Exit.DUPLICATE, 0)
                require(not dropped, "dropped after its job was handed out", f"{dropped} of {self.name}")


class Requester(FeaturePublisher):
    """It asks for the jobs that are `wanted`, and for new ones."""

    def __init__(self, feature: UniqueQueue) -> None:
        super().__init__(feature)
        self.wanted: list[str] = []

    def act(self) -> None:
        if len(self.sent) < UNCONFIRMED_MAX:
            for _ in range(len(self.wanted) or 1):
                self.publish()

    def publish(self) -> None:
        if self.wanted:
            self.feature.ids[self.channel, self.number + 1] = self.wanted.pop()
            self.feature.count("requested again")
        super().publish()


class Taker(Consumer):
    """It gets messages whenever it has no consumer."""

    def consume(self) -> None:
        if self.number % 2:
            super().consume()

    def act(self) -> None:
        super().act()
        if self.is_open and not (self.is_consuming or self.is_getting):
            self.is_getting = True
            self.amqp.get(CHANNEL, self.queue, no_ack=True)


class Worker(Consumer):
    """It acks a job when its own requests for that job are confirmed."""

    def __init__(self, feature: UniqueQueue, *, submits_after_acks: bool = True) -> None:
        super().__init__(feature.run, f"worker-{feature.name}", feature.name)
        self.submits_after_acks = submits_after_acks
        self.feature = feature

    def begin(self) -> None:
        self.channel, self.published = self.run.history.new_channel(), 0
        self.sent: dict[
            int, tuple[Message, int]
        ] = {}  # by confirm number; with the tag of the job that it holds, or 0
        self.repeated: dict[int, str] = {}  # by tag, the jobs whose duplicates are confirmed
        self.amqp.confirm_select(CHANNEL)
        super().begin()

    def publish_job(self, tag: int, *, is_duplicate: bool) -> None:
        """Ask for a job that it holds. A request that is no duplicate is followed by one that is."""
        job_id = self.feature.ids[self.held[tag]]
        message = self._publish(job_id, tag)
        if not is_duplicate:
            self.feature.ids[message] = job_id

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
                and self.submits_after_acks
                and not self.feature.is_calm
                and self.rng.random() < 0.5
            ):
                self.feature.ids[self._publish(job_id, 0)] = job_id

    def handle(self, event: ClientEvent) -> None:
        if not isinstance(event, Confirmed):
            super().handle(event)
            return
        for message, tag in map(self.sent.pop, event.seqs):
            if event.ok and message in self.feature.ids:
                self.run.history.confirm(message)
                self.feature.count("submitted again")
                if tag in self.held:
                    self.publish_job(tag, is_duplicate=True)
            elif event.ok and tag in self.held:
                self.repeated[tag] = self.feature.ids[self.held[tag]]
                self.feature.duplicates.append(message)
                self.feature.count("dropped")
