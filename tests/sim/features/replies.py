"""Direct reply-to: an answer comes to whoever asked, and as often as it was sent."""

from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received
from tests.sim.checks.history import Message
from tests.sim.clients.actors import BODY_BYTES, CHANNEL, UNCONFIRMED_MAX, Actor, Consumer
from tests.sim.features.base import Feature, properties_of

REPLIES = "amq.rabbitmq.reply-to"


class Replies(Feature):
    """Direct reply-to: two requesters and one responder."""

    name = "asks"

    def clients(self) -> list[Actor]:
        self.answers: dict[Message, int] = {}  # sent and not received
        return [
            Requester(self, "asker1"),
            Requester(self, "asker2"),
            Consumer(self.run, "server-asks", self.name),
        ]

    def delivered(self, consumer: Consumer, message: Message, event: Received) -> None:
        address = properties_of(event).reply_to
        if not address or address == REPLIES:
            self.run.violate("reply-to", f"{message} says {address}")
        self.answers[message] = self.answers.get(message, 0) + 1
        consumer.amqp.publish(CHANNEL, "", address, b"%d:%d" % message)


class Requester(Actor):
    """Sends requests and counts the replies. Like a publisher, it has only a few in flight."""

    def __init__(self, feature: Replies, name: str) -> None:
        super().__init__(feature.run, name)
        self.feature = feature
        self.channel = self.number = self.unconfirmed = 0
        feature.run.history.may_lose[feature.name] = None

    def begin(self) -> None:
        self.channel, self.number, self.unconfirmed = self.run.history.new_channel(), 0, 0
        self.amqp.confirm_select(CHANNEL)
        self.amqp.consume(CHANNEL, REPLIES, "replies", no_ack=True)

    def act(self) -> None:
        if self.unconfirmed >= UNCONFIRMED_MAX:
            return
        self.unconfirmed += 1
        self.number += 1
        message = (self.channel, self.number)
        body = self.run.history.publish(message, (self.feature.name,), self.rng.choice(BODY_BYTES))
        self.amqp.publish(CHANNEL, "", self.feature.name, body, BasicProperties(reply_to=REPLIES))

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Confirmed):
            self.unconfirmed -= len(event.seqs)
        elif isinstance(event, Received) and isinstance(event.method, methods.BasicDeliver):
            channel, number = map(int, event.body.split(b":"))
            left = self.feature.answers.get((channel, number), 0)
            if channel != self.channel or not left:
                self.run.violate("reply", f"{event.body!r} to {self.name}, {left} were sent")
            self.feature.answers[channel, number] = left - 1
            self.feature.count("answered")
