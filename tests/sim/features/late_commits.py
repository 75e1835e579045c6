"""Workers turn orders into invoices in transactions, and some commit after their consumer timeout."""

from node.message.field_types import Table
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ChannelGone, ClientEvent, Received, Replied
from tests.sim.checks.history import Message
from tests.sim.clients.actors import CHANNEL, Actor, Consumer
from tests.sim.features.base import FeaturePublisher, Plain

INVOICES = ("late-out1", "late-out2")
"""They may be in the shard of the orders or in others."""


class LateCommits(Plain):
    """No order is part of two successful commits, and a commit that is rolled back leaves no invoice."""

    name = "late"

    def queues(self) -> dict[str, Table]:
        self.run.history.takes_back[self.name] = None
        self.run.history.conditional |= dict.fromkeys(INVOICES)
        return {self.name: {"x-consumer-timeout": 4 * self.run.limits.actor_ms}} | {
            name: {} for name in INVOICES
        }

    def clients(self) -> list[Actor]:
        self.committed: set[Message] = set()
        readers = [Consumer(self.run, f"consumer-{name}", name) for name in INVOICES]
        return [FeaturePublisher(self), Worker(self, "worker1-late"), Worker(self, "worker2-late"), *readers]

    def check(self) -> None:
        history = self.run.history
        for queue, message in history.delivered:
            if queue in INVOICES and message in history.refused:
                self.run.violate("rolled back and delivered", f"{message}")


class Worker(Actor):
    """It ignores basic.cancel while it holds orders."""

    def __init__(self, feature: LateCommits, name: str) -> None:
        super().__init__(feature.run, name)
        self.feature = feature
        self.gone()

    def begin(self) -> None:
        self.gone()
        self.channel, self.number = self.run.history.new_channel(), 0
        self.amqp.send(CHANNEL, methods.TxSelect())
        self.amqp.qos(CHANNEL, self.rng.choice((1, 3)))

    def act(self) -> None:
        if self.open is not None or self.rng.random() < 0.5:
            return
        if self.held:
            self._commit(min(self.held))
        elif not self.consumer:
            self.consumer = self.run.new_number()
            self.amqp.consume(CHANNEL, self.feature.name, f"c{self.consumer}")

    def _commit(self, tag: int) -> None:
        history, order, invoices = self.run.history, self.held.pop(tag), []
        for queue in self.rng.sample(INVOICES, self.rng.randint(1, 2)):
            self.number += 1
            invoices.append((self.channel, self.number))
            self.amqp.publish(CHANNEL, "", queue, history.publish(invoices[-1], (queue,), 0))
        self.amqp.ack(CHANNEL, tag)
        self.amqp.send(CHANNEL, methods.TxCommit())
        history.acked[self.feature.name, order] = None
        self.open = order, invoices

    def handle(self, event: ClientEvent) -> None:
        feature, history = self.feature, self.run.history
        match event:
            case Received(method=methods.BasicDeliver(delivery_tag=tag, redelivered=redelivered)):
                is_current = self.run.is_current(self.client, self.run.groups[feature.name])
                self.held[tag] = history.deliver(
                    self.consumer, feature.name, event.body, redelivered=redelivered, is_current=is_current
                )
            case Replied(method=methods.BasicCancel()):
                self.consumer = 0
            case Replied(method=methods.TxCommitOk()):
                (order, invoices), self.open = self.open, None
                if order in feature.committed:
                    self.run.violate("committed twice", f"{order}")
                feature.committed.add(order)
                feature.count("committed")
                for invoice in invoices:
                    history.confirm(invoice)

    def channel_gone(self, event: ChannelGone) -> None:
        if "rolled back" in event.reply_text:
            self.feature.count("rolled back")
            for invoice in self.open[1]:
                self.run.history.refuse(invoice)
                self.run.history.rolled_back.add(invoice)
        self.gone()

    def gone(self) -> None:
        self.consumer = 0
        self.held: dict[int, Message] = {}
        self.open: tuple[Message, list[Message]] | None = None
