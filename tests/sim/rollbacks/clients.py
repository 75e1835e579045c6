"""Clients that keep their numbers from one cluster to the next. They answer late, so something is always open."""

import random
from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from node.core import NodeCore
from node.message.properties import BasicProperties
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.session.session import StreamSession
from node.protocols.stream.wire.codes import Code
from tests.amqp_client import ChannelGone, Confirmed, ConnectionGone, ConnectionReady, Received
from tests.protocols.mqtt import client as packets
from tests.protocols.stream import frames
from tests.sim.cluster import SimClient, SimCluster, SimMqttClient
from tests.sim.sockets import SimSocket
from tests.sim.streams.actors import offset_of

STREAM, TOPIC = "events", "meter"
IN_FLIGHT_MAX = 3
KEPT = {"session_expiry": 500_000}


@dataclass
class Flow:
    """The messages of one publisher, which are numbered from 1.

    Attributes:
        owed: those that were confirmed, and that no rollback may have lost.
        repeatable: those up to here are older than the last rollback, and may arrive twice.
    """

    count: int = 0
    owed: set[int] = field(default_factory=set)
    repeatable: int = 0

    def new(self) -> int:
        self.count += 1
        return self.count


class Client:
    """`unconfirmed` is a publisher's, and `got` a receiver's. What a lost connection has left unread is lost."""

    is_receiver = False
    is_exactly_once = True

    def __init__(self, flow: Flow, rng: random.Random) -> None:
        self.flow, self.rng = flow, rng
        self.socket: Any = None
        self.is_ready = False
        self.unconfirmed: dict[int, int] = {}
        self.got: Counter[int] = Counter()
        self.unread: deque[Any] = deque()

    @property
    def is_connected(self) -> bool:
        return self.socket is not None and self.socket.is_open

    @property
    def missing(self) -> set[int]:
        return self.flow.owed - self.got.keys() if self.is_receiver else set()

    def act(self, cluster: SimCluster, node: int, *, is_calm: bool) -> None:
        if not self.is_connected:
            self.is_ready, self.unread = False, deque()
            self.connect(cluster, node)
        for _ in range(len(self.unread) if is_calm else self.rng.randint(0, len(self.unread))):
            if self.is_connected:
                self.read(self.unread.popleft())
        if self.is_connected and self.is_ready and not is_calm and len(self.unconfirmed) < IN_FLIGHT_MAX:
            self.publish()

    def connect(self, cluster: SimCluster, node: int) -> None:
        raise NotImplementedError

    def read(self, event: Any) -> None:
        raise NotImplementedError

    def publish(self) -> None:
        pass


class MqttClient(Client):
    def __init__(self, flow: Flow, rng: random.Random) -> None:
        super().__init__(flow, rng)
        self.version, self.name = rng.choice((4, 5)), f"{type(self).__name__}{rng.getrandbits(32)}"

    def connect(self, cluster: SimCluster, node: int) -> None:
        self.socket = SimMqttClient(cluster, node, self.unread.append, version=self.version)
        self.socket.send(packets.connect(self.name, version=self.version, clean=False, properties=KEPT))


class MqttPublisher(MqttClient):
    """It takes the lowest free packet id. In `unconfirmed`, 0 stands for a message that it has released."""

    def publish(self) -> None:
        packet_id = min(set(range(1, IN_FLIGHT_MAX + 1)) - self.unconfirmed.keys())
        self.unconfirmed[packet_id] = self.flow.new()
        self._send(packet_id)

    def _send(self, packet_id: int, *, is_dup: bool = False) -> None:
        if number := self.unconfirmed[packet_id]:
            options = {"version": self.version, "qos": 2, "packet_id": packet_id, "dup": is_dup}
            self.socket.send(packets.publish(TOPIC, b"%d" % number, **options))
        else:
            self.socket.send(packets.ack("PUBREL", packet_id))

    def read(self, event: packets.Packet) -> None:
        if event.kind == "CONNACK" and not event.reason:
            self.is_ready = True
            for packet_id in self.unconfirmed:
                self._send(packet_id, is_dup=True)
        elif event.kind == "PUBREC":
            self.flow.owed.add(self.unconfirmed[event.packet_id])
            self.unconfirmed[event.packet_id] = 0
            self._send(event.packet_id)
        elif event.kind == "PUBCOMP":
            del self.unconfirmed[event.packet_id]


class MqttSubscriber(MqttClient):
    """It drops a message whose packet id it holds."""

    is_receiver = True

    def __init__(self, flow: Flow, rng: random.Random) -> None:
        super().__init__(flow, rng)
        self.held: set[int] = set()

    def read(self, event: packets.Packet) -> None:
        if event.kind == "CONNACK" and not event.reason:
            self.is_ready = event.is_present
            if not event.is_present:
                self.held.clear()
                self.socket.send(packets.subscribe(1, (TOPIC, 2), version=self.version))
        elif event.kind == "SUBACK":
            self.is_ready = True
        elif event.kind == "PUBLISH":
            if event.packet_id not in self.held:
                self.got[int(event.payload)] += 1
            self.held.add(event.packet_id)
            self.socket.send(packets.ack("PUBREC", event.packet_id))
        elif event.kind == "PUBREL":
            self.held.discard(event.packet_id)
            self.socket.send(packets.ack("PUBCOMP", event.packet_id))


class StreamSocket(SimSocket):
    def __init__(self, cluster: SimCluster, node: int, unread: deque[Any]) -> None:
        super().__init__(cluster, node, None)
        self._decoder, self._unread = frames.Decoder(), unread
        self.send(frames.login_frames())

    def session_type(self, core: NodeCore) -> Callable[..., StreamSession]:
        return partial(StreamSession, options=StreamOptions())

    def received(self, data: bytes) -> None:
        self._unread += self._decoder.feed(data)


class StreamPublisher(Client):
    """It asks for its last publishing id whenever it connects with nothing to repeat, and so reuses lost ids."""

    _last_id = 0

    def connect(self, cluster: SimCluster, node: int) -> None:
        self.socket = StreamSocket(cluster, node, self.unread)

    def publish(self) -> None:
        self._last_id += 1
        self.unconfirmed[self._last_id] = self.flow.new()
        self._send(self._last_id)

    def _send(self, publishing_id: int) -> None:
        message = frames.data_message(b"%06d" % self.unconfirmed[publishing_id])
        self.socket.send(frames.publish(0, [(publishing_id, message)]))

    def read(self, event: frames.Frame) -> None:
        if event.key == frames.OPEN:
            self.socket.send(frames.declare_publisher(9, 0, STREAM, "writer"))
        elif event.key == frames.DECLARE_PUBLISHER and event.code == Code.OK:
            self.socket.send(frames.query_publisher_sequence(9, "writer", STREAM))
        elif event.key == frames.QUERY_PUBLISHER_SEQUENCE and event.code == Code.OK:
            self.is_ready, self._last_id = True, max(self.unconfirmed, default=event.value)
            for publishing_id in self.unconfirmed:
                self._send(publishing_id)
        elif event.key == frames.PUBLISH_CONFIRM:
            self.flow.owed.update([self.unconfirmed.pop(each) for each in event.value[1]])
        elif self.is_ready or event.key in (frames.DECLARE_PUBLISHER, frames.QUERY_PUBLISHER_SEQUENCE):
            self.socket.drop()


class StreamReader(Client):
    """It stores the last offset that it has seen, in whichever cluster, and goes on behind the stored one."""

    is_receiver = True
    _last_offset = -1

    def connect(self, cluster: SimCluster, node: int) -> None:
        self.socket = StreamSocket(cluster, node, self.unread)

    def read(self, event: frames.Frame) -> None:
        if event.key == frames.OPEN:
            if self._last_offset >= 0:
                self.socket.send(frames.store_offset("reader", STREAM, self._last_offset))
            self.socket.send(frames.query_offset(9, "reader", STREAM))
        elif event.key == frames.QUERY_OFFSET and event.code in (Code.OK, Code.NO_OFFSET):
            start = event.value + 1 if event.code == Code.OK else 0
            self.socket.send(frames.subscribe(9, 0, STREAM, (frames.OFFSET, start)))
        elif event.key == frames.SUBSCRIBE and event.code == Code.OK:
            self.is_ready = True
        elif event.key == frames.DELIVER:
            self.got.update([int(each[-6:]) for each in event.value.messages])
            self._last_offset = event.value.first_offset + len(event.value.messages) - 1
            self.socket.send(frames.credit(0))
        elif self.is_ready or event.key in (frames.QUERY_OFFSET, frames.SUBSCRIBE):
            self.socket.drop()


class AmqpClient(Client):
    def connect(self, cluster: SimCluster, node: int) -> None:
        self.socket = SimClient(cluster, node, self.unread.append)

    def read(self, event: Any) -> None:
        if isinstance(event, ConnectionReady):
            self.is_ready = True
            self.socket.amqp.open_channel(1)
            self.begin()
        elif isinstance(event, ChannelGone | ConnectionGone):
            self.socket.drop()
        elif isinstance(event, Confirmed | Received):
            self.take(event)
        self.socket.flush()

    def begin(self) -> None:
        raise NotImplementedError

    def take(self, event: Any) -> None:
        raise NotImplementedError


class QueuePublisher(AmqpClient):
    """Its messages have deduplication ids."""

    queue = "work"

    def begin(self) -> None:
        self.socket.amqp.confirm_select(1)
        self.unconfirmed = {self._send(number): number for number in self.unconfirmed.values()}

    def publish(self) -> None:
        number = self.flow.new()
        self.unconfirmed[self._send(number)] = number
        self.socket.flush()

    def _send(self, number: int) -> int:
        properties = BasicProperties(headers={"x-dedup-id": str(number)})
        return self.socket.amqp.publish(1, "", self.queue, b"%d" % number, properties)

    def take(self, event: Confirmed) -> None:
        numbers = [self.unconfirmed.pop(seq) for seq in event.seqs]
        self.flow.owed.update(numbers if event.ok else ())


class DeadLetterPublisher(QueuePublisher):
    queue = "dying"


class QueueConsumer(AmqpClient):
    """Its delivery tags begin at 1 in each connection."""

    is_receiver = True
    is_exactly_once = False
    queue = "work"

    def begin(self) -> None:
        self.socket.amqp.consume(1, self.queue, "c")

    def take(self, event: Any) -> None:
        self.got[int(event.body)] += 1
        self.socket.amqp.ack(1, event.method.delivery_tag)


class DeadLetterConsumer(QueueConsumer):
    queue = "graveyard"


class OffsetReader(AmqpClient):
    """It keeps its own offset, and acks several messages at a time."""

    is_receiver = True
    _next_offset = 0

    def begin(self) -> None:
        self.socket.amqp.qos(1, 10)
        self.socket.amqp.consume(1, STREAM, "c", arguments={"x-stream-offset": self._next_offset})

    def take(self, event: Any) -> None:
        self.got[int(event.body)] += 1
        self._next_offset = offset_of(event) + 1
        if not self.unread:
            self.socket.amqp.ack(1, event.method.delivery_tag, multiple=True)
