"""A limit of deliveries: each that fails is counted, whoever leads, and after so many the message is a dead letter.

A quorum queue without a limit keeps such a message, and lets the others pass. Under any limit it keeps its place.
"""

import random
import re
from collections import Counter
from typing import TYPE_CHECKING, Any

from cluster.types import METADATA_GROUP
from node.broker.argument_tables import decode_table
from node.broker.metadata.policies.policy import Policy
from node.broker.queues.state.poison import POISON_FAILURES_MIN
from node.message.field_types import Table
from tests.amqp_client import ClientEvent, Received
from tests.node.parts import replica_at
from tests.sim.checks.history import Message, require
from tests.sim.clients.actors import CHANNEL, Actor, Consumer, Publisher
from tests.sim.features.base import FeaturePublisher, Plain, properties_of

if TYPE_CHECKING:
    from tests.sim.run import Run

POISONED = "poisoned"
POISONED_MESSAGES = 8
POISON_RETURNS_MAX = 3 * POISON_FAILURES_MIN
"""In a row, without faults. A few of them may come before the queue has another message."""


class Retries(Plain):
    """x-delivery-limit, in some runs with x-delayed-retry or x-unlimited-returns."""

    name = "retry"
    is_open = True
    reasons = ("delivery_limit",)

    def __init__(self, run: Run, rng: random.Random) -> None:
        super().__init__(run, rng)
        self.limit = rng.choice((0, 1, 2))
        self.is_delayed = rng.random() < 0.5
        self.has_unlimited_returns = run.seed % 2 == 1 and not run.is_upgraded
        self.nacks = Counter[Message]()  # some of those that are known to be applied
        self._has_poison = "poison messages" in run.traits

    def queues(self) -> dict[str, Table]:
        return super().queues() | ({POISONED: {"x-queue-type": "quorum"}} if self._has_poison else {})

    def arguments(self) -> Table:
        arguments: Table = {"x-delivery-limit": self.limit}
        if self.has_unlimited_returns:
            arguments["x-unlimited-returns"] = True
        if self.is_delayed:
            arguments |= {
                "x-delayed-retry-type": "all",
                "x-delayed-retry-min": 30,
                "x-delayed-retry-max": 200,
            }
        return arguments

    def clients(self) -> list[Actor]:
        if self._has_poison:
            self._worker = PoisonedWorker(self.run)
        return [
            *([BriefPublisher(self.run, POISONED_MESSAGES), self._worker] if self._has_poison else []),
            FeaturePublisher(self),
            *[RequeueingConsumer(self.run, f"consumer{number}-retry", self.name) for number in "12"],
            *([NackingConsumer(self)] if self.has_unlimited_returns else []),
        ]

    def settle(self) -> None:
        while self._has_poison and not self._judge_poison():
            pass

    def _judge_poison(self) -> bool:
        """False: the operator's last policy has arrived only meanwhile, so the outcome proves nothing."""
        run, worker = self.run, self._worker
        run.until(self._follows_policy, f"{POISONED} follows its policy")
        policy = self._policy()
        if has_limit := _limits_deliveries(policy):
            publisher = BriefPublisher(run, 2)  # the first may become the poison
            run.until(lambda: publisher.confirms >= 2, f"{POISONED} confirms")
            with run.step_of_its_own():
                publisher.stop()
        returns_max = worker.failures + POISON_RETURNS_MAX
        run.until(lambda: not worker.waiting() or worker.failures > returns_max, f"{POISONED} delivers")
        if policy != self._policy():
            return False
        if has_limit:
            require(bool(worker.waiting()), "poison overtaken", f"{worker.poison} under a delivery limit")
            self.count("poison kept its place")
        else:
            require(not worker.waiting(), "blocked by poison", f"{worker.waiting()} behind {worker.poison}")
            self.count("poison passed", worker.failures >= POISON_FAILURES_MIN)
        return True

    def _policy(self) -> Policy | None:
        """That of `Policies`, as the node with the newest metadata has it."""
        core = max(self.run.cluster.cores.values(), key=lambda each: replica_at(each, METADATA_GROUP).applied)
        return core.metadata.policies.get("/", "all", is_operator=False)

    def _follows_policy(self) -> bool:
        uid, has_limit = self.run.uids[POISONED], _limits_deliveries(self._policy())
        machines = [machine for core in self.run.cluster.cores.values() for machine in core.shards.values()]
        queues = [machine.stored_queues()[uid] for machine in machines if machine.has_queue(uid)]
        return {queue.settings.delivery_limit >= 0 for queue in queues} == {has_limit}

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        headers: Any = properties_of(event).headers or {}
        count = headers.get("x-delivery-count", 0)
        acquired = headers.get("x-acquired-count", 0) if self.has_unlimited_returns else count
        known = self.run.history.returns.get((self.name, message), 0)
        if count > self.limit:
            self.run.violate("delivery limit", f"{message} failed {count} times, not {self.limit}")
        # An isolated node hands out what was taken from its consumer, until it learns of that.
        if self.run.is_current(consumer.client, consumer.group):
            if acquired < known:
                self.run.violate("delivery count", f"{message} came back {known} times, says {acquired}")
            if acquired - count < self.nacks[message]:
                self.run.violate("delivery count", f"a nack of {message} has counted as a failure")
        if count and not event.method.redelivered:
            self.run.violate("delivery count", f"{message} is new and failed {count} times")


def _limits_deliveries(policy: Policy | None) -> bool:
    is_applied = policy is not None and re.search(policy.pattern, POISONED) is not None
    return is_applied and "delivery-limit" in decode_table(policy.table)


class RequeueingConsumer(Consumer):
    """Returns most messages, so that many come to the limit."""

    def _settle_some(self) -> None:
        if self.rng.random() < 0.3:
            super()._settle_some()
            return
        tag = min(self.held)
        self.amqp.reject(CHANNEL, tag, requeue=True)
        self.returns.append(self.held.pop(tag))


class NackingConsumer(Consumer):
    """Returns messages only by basic.nack."""

    def __init__(self, feature: Retries) -> None:
        super().__init__(feature.run, "consumer3-retry", feature.name)
        self.feature = feature

    def _settle_some(self) -> None:
        tag = min(self.held)
        if self.rng.random() < 0.3:
            self._ack([tag])
            return
        self.amqp.nack(CHANNEL, tag)
        self.returns.append(self.held.pop(tag))
        self.sync()

    def returned(self, message: Message) -> None:
        self.feature.nacks[message] += 1
        self.feature.count("unlimited returns")


class BriefPublisher(Publisher):
    """Publishes only a few messages, because `PoisonedWorker` takes one at a time."""

    def __init__(self, run: Run, count: int) -> None:
        super().__init__(run, f"publisher-{POISONED}", [("", POISONED, (POISONED,))])
        self._count = count

    def act(self) -> None:
        if self.confirms + len(self.sent) < self._count:
            self.publish()


class PoisonedWorker(Consumer):
    """Has a prefetch of 1. It always requeues the first message that it has got, and acks all others."""

    def __init__(self, run: Run) -> None:
        super().__init__(run, f"consumer-{POISONED}", POISONED)
        self.pace_ms = min(self.pace_ms, 20)
        self.poison: Message | None = None
        self.failures = 0

    def begin(self) -> None:
        self.number, self.prefetch = self.run.new_number(), 1
        self.amqp.qos(CHANNEL, self.prefetch)
        self.consume()

    def act(self) -> None:
        if not self.is_consuming:
            self.begin()
        # After its twenty failures the poison may rest while nothing waits behind it, which keeps a run cheap.
        if self.held and (self.failures < POISON_FAILURES_MIN or self.waiting()):
            tag, _ = self.held.popitem()
            self.failures += 1
            self.amqp.reject(CHANNEL, tag, requeue=True)

    def handle(self, event: ClientEvent) -> None:
        super().handle(event)
        self.poison = self.poison or next(iter(self.held.values()), None)
        self._ack([tag for tag, message in self.held.items() if message != self.poison], singly=True)

    def waiting(self) -> list[Message]:
        """The other confirmed messages, unless it has acked them."""
        history = self.run.history
        return [
            message
            for message in history.confirmed
            if POISONED in history.targets[message]
            if message != self.poison and (POISONED, message) not in history.acked
        ]
