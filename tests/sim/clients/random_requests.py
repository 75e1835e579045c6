"""Clients that send random requests in random order, on many channels at once and without waiting for answers.

They use exclusive, auto-delete and server-named queues and a busy fanout. The broker may refuse what a client asks for.
It must answer every client, close none with INTERNAL_ERROR (541), and keep nothing when all clients have gone.
"""

import random
from collections.abc import Callable
from typing import Any

from node.message.field_types import Table
from node.message.properties import BasicProperties, decode_header
from node.protocols.amqp091.wire import methods as m
from tests.amqp_client import ChannelGone, ClientEvent, ConnectionGone, ConnectionReady, Received, Replied
from tests.node.parts import transients_of
from tests.sim.checks.history import Violation
from tests.sim.checks.queues import audit
from tests.sim.cluster import SimClient, SimCluster

CHANNELS = 4
OPEN_QUEUES = ("shared1", "shared2")
EXCHANGE = "amq.fanout"
REPLIES = "amq.rabbitmq.reply-to"
HEADER_START = b"\0\x3c" + bytes(10)
"""What stands before the properties in a content header: the class, and a size."""
ARGUMENTS: tuple[Table, ...] = (
    {},
    {},
    {"x-message-ttl": 0},
    {"x-message-ttl": 5},
    {"x-max-length": 2},
    {"x-expires": 20},
    {"x-single-active-consumer": True},
    {"x-max-priority": 3},
    {"x-delivery-limit": 1},
    {"x-dead-letter-exchange": EXCHANGE, "x-max-length": 1},
    {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": OPEN_QUEUES[0]},
)
FAULTS_OF_CLIENTS = (503, 504, 530, 540)
"""What ends a connection here: channels out of turn, tags used twice, and what is not implemented."""
SETTLED_MS = 4_000


class RandomClient:
    """Sends random requests, and reconnects when the broker closes it."""

    def __init__(self, cluster: SimCluster, name: str, node: int, rng: random.Random) -> None:
        self._cluster = cluster
        self._name = name
        self._node = node
        self._rng = rng
        self._connect()

    def _connect(self) -> None:
        self._open: dict[int, None] = {}
        self._closing: dict[int, None] = {}
        self._declared: list[str] = []
        self._addresses: list[str] = []  # to reply to
        self._tags: dict[int, list[int]] = {}  # delivered, by channel
        self._consumers: dict[int, list[str]] = {}  # ever started, by channel
        self.client = SimClient(self._cluster, self._node, self._on_event)

    def _on_event(self, event: ClientEvent) -> None:
        amqp = self.client.amqp
        match event:
            case ConnectionReady():
                for channel in range(1, CHANNELS + 1):
                    amqp.open_channel(channel)
            case ConnectionGone(code, text):
                if code not in (0, *FAULTS_OF_CLIENTS):
                    raise Violation("closed by the broker", f"{self._name}: {code} {text}")
                self.client.drop()
            case ChannelGone(channel):
                self._open.pop(channel, None)
                if channel not in self._closing:  # else the answer to that is still to come
                    amqp.open_channel(channel)
            case Replied(channel, m.ChannelOpenOk()):
                self._open[channel] = None
                self._tags[channel] = []
                self._consumers[channel] = []
            case Replied(channel, m.ChannelCloseOk()):
                del self._closing[channel]
                amqp.open_channel(channel)
            case Replied(method=m.QueueDeclareOk(queue=queue)):
                self._declared.append(queue)
            case Received(channel, m.BasicDeliver(delivery_tag=tag) | m.BasicGetOk(delivery_tag=tag), packed):
                self._tags[channel].append(tag)
                _, properties = decode_header(HEADER_START + packed)
                if properties.reply_to:
                    self._addresses.append(properties.reply_to)

    def act(self) -> None:
        """Send a few requests in one write."""
        if not self.client.is_open:
            self._connect()
        for _ in range(self._rng.choice((1, 3, 12))):
            if self._open:
                channel = self._rng.choice(list(self._open))
                self._rng.choice(OPERATIONS)(self, channel)
        roll = self._rng.random()
        if roll < 0.1 and self._open:
            self.close(self._rng.choice(list(self._open)))
        elif roll < 0.12:
            self.client.amqp.close()
        self.client.flush()
        if roll > 0.98:
            self.client.drop()

    def is_answered(self) -> bool:
        """Whether all that it asked for on any channel has an answer, and all that it asks from here on."""
        world = self._cluster.world
        world.run(until_ms=world.now_ms + SETTLED_MS)
        if not self.client.is_open:  # closed by the broker for something that it did last
            self._connect()
            world.run(until_ms=world.now_ms + SETTLED_MS)
        before = len(self._open)
        for channel in list(self._open):
            self.close(channel)
        self.client.flush()
        world.run(until_ms=world.now_ms + SETTLED_MS)
        return before == len(self._open) == CHANNELS

    # What it may ask for

    def _queue(self) -> str:
        """Mostly one that was there."""
        if self._declared and self._rng.random() < 0.95:
            return self._rng.choice(self._declared[-3:])
        return self._rng.choice((f"{self._name}1", *OPEN_QUEUES, ""))

    def _send(self, channel: int, method: m.Method) -> None:
        self.client.amqp.send(channel, method)

    def declare(self, channel: int) -> None:
        """Its own queues are exclusive, and some have a name that the server makes."""
        rng = self._rng
        name = rng.choice((f"{self._name}1", f"{self._name}2", *OPEN_QUEUES, "", "", ""))
        is_own = name not in OPEN_QUEUES
        arguments = rng.choice(ARGUMENTS) if is_own else {}
        self._send(
            channel,
            m.QueueDeclare(
                queue=name,
                exclusive=is_own,
                auto_delete=not is_own or rng.random() < 0.7,
                arguments=arguments,
            ),
        )
        if rng.random() < 0.7:
            self._send(channel, m.QueueBind(exchange=EXCHANGE))
        if rng.random() < 0.9:
            self._consume(channel, "")

    def consume(self, channel: int) -> None:
        """From any queue."""
        self._consume(channel, self._queue())

    def _consume(self, channel: int, queue: str) -> None:
        """Rarely under a tag that is taken."""
        tags, rng = self._consumers[channel], self._rng
        if not tags or rng.random() < 0.98:
            tags.append(f"t{len(tags)}")
        self._send(channel, m.BasicConsume(queue=queue, consumer_tag=tags[-1], no_ack=rng.random() < 0.5))

    def leave(self, channel: int) -> None:
        """Stop what was started last, or delete the queue, with messages for it in flight."""
        self.client.amqp.publish(channel, EXCHANGE, "", b"late")
        tags = self._consumers[channel]
        if tags:
            self._send(channel, m.BasicCancel(tags[-1]) if self._rng.random() < 0.7 else m.QueueDelete())

    def publish(self, channel: int) -> None:
        """To a queue, or to all that are bound."""
        for _ in range(self._rng.choice((1, 2, 9))):
            exchange = self._rng.choice(("", EXCHANGE, EXCHANGE))
            self.client.amqp.publish(channel, exchange, self._queue(), b"x" * self._rng.choice((0, 9, 5000)))

    def request(self, channel: int) -> None:
        """Publish with a reply address, or answer to one that may be gone."""
        rng = self._rng
        if REPLIES not in self._consumers[channel]:
            self._consumers[channel].insert(0, REPLIES)
            self._send(channel, m.BasicConsume(queue=REPLIES, consumer_tag=REPLIES, no_ack=True))
        properties = BasicProperties(reply_to=REPLIES, expiration=rng.choice((None, "0", "5")))
        self.client.amqp.publish(channel, "", self._queue(), b"request", properties)
        if self._addresses:
            self.client.amqp.publish(channel, "", rng.choice(self._addresses[-5:]), b"reply")

    def settle(self, channel: int) -> None:
        """In any way, rarely what is not there."""
        tags, rng = self._tags[channel], self._rng
        tag = tags.pop(rng.randrange(len(tags))) if tags else 0
        if not tag and rng.random() < 0.9:
            return
        is_multiple = not tag or rng.random() < 0.2
        if is_multiple:
            self._tags[channel] = [other for other in tags if other > tag > 0]
        if rng.random() < 0.5:
            self._send(channel, m.BasicAck(tag, multiple=is_multiple))
        else:
            self._send(channel, m.BasicNack(tag, multiple=is_multiple, requeue=rng.random() < 0.5))

    def confirm(self, channel: int) -> None:
        """Each of its messages is confirmed once from here on: the client sees to that."""
        self.client.amqp.confirm_select(channel)

    def close(self, channel: int) -> None:
        """The channel is opened again when that is answered."""
        del self._open[channel]
        self._closing[channel] = None
        self.client.amqp.close_channel(channel)

    def ask(self, channel: int) -> None:
        """One of the simple requests."""
        queue, rng = self._queue(), self._rng
        methods: list[m.Method] = [
            m.BasicGet(queue=queue, no_ack=rng.random() < 0.5),
            m.QueueDelete(queue=queue, if_unused=rng.random() < 0.2, if_empty=rng.random() < 0.2),
            m.QueuePurge(queue=queue),
            m.QueueUnbind(queue=queue, exchange=EXCHANGE),
            m.BasicQos(prefetch_count=rng.choice((0, 1, 3, 200)), global_=rng.random() < 0.5),
            m.BasicRecover(requeue=True),
            m.TxSelect(),
        ]
        method = rng.choice(methods)
        self._send(channel, method)
        if isinstance(method, m.TxSelect):
            self.publish(channel)
            self._send(channel, rng.choice((m.TxCommit(), m.TxRollback())))


OPERATIONS: tuple[Callable[[RandomClient, int], Any], ...] = (
    *(RandomClient.declare,) * 2,
    RandomClient.consume,
    *(RandomClient.leave,) * 2,
    *(RandomClient.publish,) * 4,
    *(RandomClient.settle,) * 3,
    *(RandomClient.ask,) * 2,
    RandomClient.request,
    RandomClient.confirm,
)


def play(seed: int, *, nodes: int = 1, acts: int = 150) -> None:
    """Let three clients act, then see that each is answered, and that nothing is left when they have gone.

    Raises:
        Violation: it is not so.
    """
    rng = random.Random(seed)
    cluster = SimCluster(seed, nodes=nodes, shards=2)
    world = cluster.world
    world.run(until_ms=world.now_ms + 3_000)
    random_clients = [RandomClient(cluster, name, rng.randint(1, nodes), rng) for name in "abc"]
    world.run(until_ms=world.now_ms + 50)
    for _ in range(acts):
        rng.choice(random_clients).act()
        if rng.random() < 0.1:
            client = rng.choice(random_clients).client
            client.set_writable(is_writable=not client.is_writable)
        world.run(until_ms=world.now_ms + rng.choice((0, 0, 1, 3, 20)))
    for random_client in random_clients:
        random_client.client.set_writable(is_writable=True)
        if not random_client.is_answered():
            raise Violation("no answer", f"to client {random_client._name}")
    for random_client in random_clients:
        random_client.client.drop()
    world.run(until_ms=world.now_ms + SETTLED_MS)
    for node, core in cluster.cores.items():
        machines = core.queues.values()
        for machine in machines:
            audit(f"n{node}", machine)
        left: dict[str, Any] = {
            "consumers": [key for machine in machines for key in machine._engine.consumers.by_key],
            "exclusive queues": list(core.queues[transients_of(core).own.id].queue_uids()),
            "their entries": list(transients_of(core).own.entries),
            "open requests": core.frontend.open_requests,
            "bytes": core.frontend.pending_bytes,
        }
        for what, value in left.items():
            if value:
                raise Violation("something is left", f"n{node}: {what} {value}")
