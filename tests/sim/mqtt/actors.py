"""The clients of a run with MQTT: publishers, subscribers and devices with a will, and their peers in AMQP."""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from node.broker.topics.subscriptions import share_queue_name
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ClientEvent, Confirmed, Received, Replied
from tests.protocols.mqtt import client as packets
from tests.protocols.mqtt.client import Packet, Will
from tests.sim.checks.history import require
from tests.sim.checks.requests import Request
from tests.sim.clients.actors import CHANNEL, Actor
from tests.sim.cluster import SimMqttClient
from tests.sim.mqtt.client import KEPT_S, Link, MqttClient
from tests.sim.mqtt.history import Message, Receiver, Span

if TYPE_CHECKING:
    from tests.sim.mqtt.part import Mqtt

TOPICS = ("t/a", "t/b")
RETAINED_TOPICS = ("r/a", "r/b", "r/c")
STATUS_TOPIC = "r/status"
WITH_WILL = 4
"""The reason code of DISCONNECT."""


class Publisher(MqttClient):
    def act(self) -> None:
        if not self.is_calm:
            topic, qos = self.rng.choice(TOPICS), self.rng.choice((0, 1, 2, 2))
            for _ in range(self.rng.choice((0, 1, 1, 3))):
                self.publish(topic, qos)


class Meter(MqttClient):
    """It has a topic of its own, and publishes one message whenever it is told to."""

    def __init__(self, part: Mqtt, topic: str, *, nodes: tuple[int, ...]) -> None:
        super().__init__(part, topic, expiry_s=0, nodes=nodes)
        self.restlessness /= 5

    def report(self) -> None:
        if self.is_connected:
            self.publish(self.name, 1)


class Repeater(MqttClient):
    """It misses all answers while it is not listening, and so repeats those messages on its next connection."""

    is_listening = True

    def __init__(self, part: Mqtt) -> None:
        super().__init__(part, "repeater", expiry_s=KEPT_S)
        self.restlessness = 0

    def _on_packet(self, socket: SimMqttClient, packet: Packet) -> None:
        if self.is_listening:
            super()._on_packet(socket, packet)


class Retainer(MqttClient):
    """The only writer of its topics."""

    def __init__(self, part: Mqtt) -> None:
        super().__init__(part, "retainer", expiry_s=KEPT_S)
        self._qos = self.rng.choice((1, 2))

    def act(self) -> None:
        if not self.is_calm and len(self.unacked) < 3:
            self.publish(self.rng.choice(RETAINED_TOPICS), self._qos, is_retained=True)


class Subscriber(MqttClient):
    """Args: is_fickle: it also unsubscribes, and subscribes again. group: stands for all members of a share."""

    def __init__(
        self,
        part: Mqtt,
        name: str,
        filters: tuple[str, ...],
        *,
        expiry_s: int,
        qos: int = 2,
        is_fickle: bool = False,
        group: Receiver | None = None,
        nodes: tuple[int, ...] = (),
    ) -> None:
        version = 5 if 0 < expiry_s < KEPT_S or filters[0].startswith("r/") else 0
        super().__init__(part, name, expiry_s=expiry_s, version=version, nodes=nodes)
        self.filters, self.is_fickle, self.group = filters, is_fickle, group
        self.receiver = group or Receiver(name, qos)
        self.spans: dict[str, Span] = {}
        self._by_identifier: list[Span] = []
        self._asked = ""  # the filter of the request that has no answer yet
        self._has_queue = self._has_lost_first_subscribe = False
        if group is not None:
            self.queues += map(share_queue_name, filters)
        if self.receiver.qos == 0:
            self.request(Request.NO_ACK)
        elif self.receiver.qos == 2 and group is not None:
            self.request(Request.HAND_OVER)

    @property
    def is_idle(self) -> bool:
        return super().is_idle and not self._asked and len(self.spans) == len(self.filters)

    def begin(self, *, is_present: bool) -> None:
        if self.expiry_s != KEPT_S and self.group is None:
            name = f"{self.name}#{self.connections}"
            self.receiver = Receiver(name, self.receiver.qos, self.socket, is_ordered=not self.expiry_s)
        self.act()

    def act(self) -> None:
        if self._asked:
            return
        assert self.socket is not None
        if lacking := [each for each in self.filters if each not in self.spans]:
            self._asked = self.rng.choice(lacking)
            self.note("subscribes", self._asked)
            self.spans[self._asked] = self.history.subscribe(self.receiver, self._asked, self.socket)
            self._by_identifier.append(self.spans[self._asked])
            properties = {"subscription_id": len(self._by_identifier)}
            request = (self._asked, self.receiver.qos)
            self.send(packets.subscribe(100, request, version=self.version, properties=properties))
        elif self.is_fickle and not self.is_calm and self.rng.random() < 0.3:
            self._asked = self.rng.choice(self.filters)
            self.note("unsubscribes", self._asked)
            self._end(self._asked)
            self.send(packets.unsubscribe(100, self._asked, version=self.version))

    def answered(self, packet: Packet) -> None:
        asked, self._asked = self._asked, ""
        if packet.kind == "SUBACK":
            require(packet.reasons == [self.receiver.qos], "subscription refused", f"{self.name}: {packet}")
            self.history.subscribed(self.spans[asked])
            self._note_queue()
            # A session that may expire is owed nothing. A share is owed messages for its steady member.
            is_passing = 0 < self.expiry_s < KEPT_S or (self.group is not None and self.is_fickle)
            if is_passing:
                self.history.end(self.spans[asked])

    def _note_queue(self) -> None:
        """A SUBACK or a delivery shows that the session has its queue, which must stay from now on."""
        if self._has_lost_first_subscribe and not (self._has_queue or self.is_stopped):
            self.run.cluster.requests.narrow(Request.DELETE, self.queues[0], self.history.messages)
        self._has_queue = True

    def _end(self, topic_filter: str) -> None:
        if (span := self.spans.pop(topic_filter)) in self.history.spans:
            self.history.end(span)

    def gone(self) -> None:
        for topic_filter, span in list(self.spans.items()):
            if self.expiry_s != KEPT_S or not span.is_acked:
                self._end(topic_filter)
        if self._asked and not self._has_queue and self.expiry_s == KEPT_S:
            # The next connection may undo this SUBSCRIBE, with the queue that it has made and filled.
            self._has_lost_first_subscribe = True
            self.run.cluster.requests.make(Request.DELETE, self.queues[0])
        self._asked = ""

    def take(self, message: Message, packet: Packet) -> None:
        assert self.socket is not None
        self._note_queue()
        where = f"{message} at {self.name}"
        require(packet.qos == min(message.qos, self.receiver.qos), "wrong QoS", f"{where}: {packet.qos}")
        if self.group is not None or 0 < self.expiry_s < KEPT_S:
            self.receiver.arrivals[message] += (
                1  # at QoS 1, what a member has not acknowledged goes to another
            )
            is_once = self.group is not None and packet.qos == 2
            require(not is_once or self.receiver.arrivals[message] == 1, "twice", where)
        elif packet.retain:
            # Before version 5: the last subscription. In 5, a copy that has outlasted its subscription names none.
            identifier = packet.get("subscription_id") or 0
            span = self._by_identifier[identifier - 1] if identifier or self.version < 5 else None
            self.history.arrive_retained(self.receiver, message, span)
        else:
            is_current = self.expiry_s > 0 or self.part.has_joined(self.socket.node)
            self.history.arrive(self.receiver, message, is_current=is_current)


@dataclass
class Life:
    """One connection of a device.

    Args:
        begun_ts: the time in the log of its home shard, when it sent CONNECT.
        is_resumed: the next acknowledged connection has found the session.
        is_cancelled: its will must never be sent.
        has_left: it has sent DISCONNECT. is_heard: its node was still reading then.
    """

    will: Message
    begun_ts: int
    link: Link
    has_left: bool = False
    is_heard: bool = False
    is_resumed: bool = False
    is_cancelled: bool = False


class Device(MqttClient):
    """Each connection has a will, and begins with a birth message on the same topic."""

    def __init__(self, part: Mqtt, name: str) -> None:
        expiry_s, self._delay_s = part.run.rng.choice(
            ((0, 0), (0, 1), (KEPT_S, 0), (KEPT_S, 1), (KEPT_S, 600), (1, 600))
        )
        super().__init__(part, name, expiry_s=expiry_s, version=5 * bool(self._delay_s))
        self.restlessness = self.rng.choice((0.05, 0.2))
        self.topic = f"w/{name}"
        self.lives: list[Life] = []
        self._is_retained = self.rng.random() < 0.5
        self._wait_ms = 1000 * min(self._delay_s, expiry_s)

    def will(self) -> Will:
        will = self.history.new_message(self.topic, 2, self.socket, is_retained=self._is_retained)
        will.is_will, will.connection, will.copies = True, self.connections, 1
        will.is_stray = True  # without CONNACK, it may have been the session's owner at any time, or never
        will.owed = [span for span in will.owed if span.receiver.socket is None]
        self.lives.append(Life(will, self.part.home_ts(self.name), self.links[-1]))
        return Will(self.topic, will.payload, 2, self._is_retained, {"will_delay": self._delay_s})

    def begin(self, *, is_present: bool) -> None:
        acknowledged = [life for life in self.lives if not life.will.is_stray]
        if acknowledged and is_present:
            last = acknowledged[-1]
            last.is_resumed = True
            last.is_cancelled = self.part.home_ts(self.name) - last.begun_ts < self._wait_ms
        if acknowledged and acknowledged[-1].is_heard and not acknowledged[-1].link.has_failed:
            acknowledged[-1].is_cancelled = True
        self.lives[-1].will.is_stray = False
        if birth := self.publish(self.topic, 1, is_retained=self._is_retained):
            birth.connection = self.connections

    def act(self) -> None:
        if not self.is_calm and self.rng.random() < 0.1:
            life = self.lives[-1]
            life.has_left = True
            self.run.world.after(1, lambda: setattr(life, "is_heard", self.part.is_read(life.link.socket)))
            self.say_goodbye()

    def die(self) -> None:
        """For good: with DISCONNECT, or without a word."""
        self.is_stopped = True
        life, socket = self.lives[-1], self.socket
        assert socket is not None
        life.is_cancelled = self.rng.random() < 0.3
        if self.version == 5 and (life.is_cancelled or self.expiry_s == KEPT_S):
            properties = {"session_expiry": min(self.expiry_s, 1)}
            self.send(packets.disconnect(0 if life.is_cancelled else WITH_WILL, properties))
        elif life.is_cancelled:
            self.send(packets.disconnect())
        else:
            socket.drop()

    def missing_wills(self, receiver: Receiver) -> list[Message]:
        """A connection without CONNACK may have resumed the session. Then its will takes the place of the older."""
        strays = [life.will for life in self.lives if life.will.is_stray and life.will in receiver.arrivals]
        return [
            life.will
            for life in self.lives
            if not (
                life.will.is_stray or life.is_cancelled or life.has_left or life.will in receiver.arrivals
            )
            if any(span.receiver is receiver for span in life.will.owed)
            if not (self._wait_ms and (life.is_resumed or strays))
        ]


class FormerSelf(MqttClient):
    """A device under its old client id. Its retained will is due when its session ends, 3 s after it has gone."""

    def __init__(self, part: Mqtt) -> None:
        super().__init__(part, "former-self", expiry_s=3, version=5)
        self.restlessness = 0

    def will(self) -> Will:
        will = self.last_will = self.history.new_message(STATUS_TOPIC, 2, self.socket, is_retained=True)
        will.is_will, will.connection, will.copies, will.owed = True, 1, 1, []
        return Will(STATUS_TOPIC, will.payload, 2, True, {"will_delay": 600})

    def vanish(self) -> None:
        assert self.socket is not None
        self.is_stopped = True
        self.part.clients.remove(self)
        self.socket.drop()


class LaterSelf(MqttClient):
    """The same device under a new client id. It retains that it is back."""

    def __init__(self, part: Mqtt) -> None:
        super().__init__(part, "later-self", expiry_s=0)
        self.restlessness = 0
        self._birth: Message | None = None

    @property
    def is_back(self) -> bool:
        return self._birth is not None and self._birth.is_acked

    def begin(self, *, is_present: bool) -> None:
        if not self.is_back and (birth := self.publish(STATUS_TOPIC, 1, is_retained=True)):
            self._birth, birth.connection = birth, 1


class Sensor:
    """Says CONNECT, PUBLISH and DISCONNECT at once, and closes."""

    def __init__(self, part: Mqtt) -> None:
        self._run, self._history = part.run, part.history
        self.is_calm = False
        self.sent: list[tuple[int, Message]] = []  # with its node
        self._run.world.after(1, self._report)

    def _report(self) -> None:
        run, rng = self._run, self._run.rng
        if self.is_calm:
            return
        if nodes := run.cluster.running():
            socket = SimMqttClient(run.cluster, rng.choice(nodes))
            message = self._history.new_message("w/sensor", rng.choice((0, 1, 2)), socket)
            self._history.send(message)
            self.sent.append((socket.node, message))
            reading = packets.publish(message.topic, message.payload, qos=message.qos)
            socket.hang_up(packets.connect("sensor"), reading, packets.disconnect())
        run.world.after(rng.choice((1, 5, 4 * run.limits.actor_ms, 8 * run.limits.actor_ms)), self._report)


class Probe(Subscriber):
    """Shows that a node serves: a message at QoS 2 comes back through the probe's own persistent session."""

    def __init__(self, part: Mqtt, node: int) -> None:
        super().__init__(part, f"probe{node}", (f"p/{node}",), expiry_s=KEPT_S, nodes=(node,))
        self.restlessness = 0
        self._message: Message | None = None

    def act(self) -> None:
        super().act()
        if self._message is None and self.is_idle:
            self._message = self.publish(self.filters[0], 2)

    @property
    def is_served(self) -> bool:
        return self._message in self.receiver.arrivals and self.is_idle


class AmqpPublisher(Actor):
    def __init__(self, part: Mqtt) -> None:
        super().__init__(part.run, "amqp-publisher")
        self.part = part
        self._sent: dict[int, Message] = {}

    def begin(self) -> None:
        self.amqp.confirm_select(CHANNEL)

    def act(self) -> None:
        assert self.client is not None
        if len(self._sent) < 5 and self.rng.random() < 0.5:
            message = self.part.history.new_message(self.rng.choice(TOPICS), 1, self.client)
            self.run.world.note(f"n{self.client.node}", self.name, "publishes", message)
            self.part.history.send(message)
            key = message.topic.replace("/", ".")
            properties = BasicProperties(delivery_mode=1 + message.number % 2)  # it is confirmed either way
            self._sent[self.amqp.publish(CHANNEL, "amq.topic", key, message.payload, properties)] = message

    def handle(self, event: ClientEvent) -> None:
        if isinstance(event, Confirmed):
            for seq in event.seqs:
                self._sent.pop(seq).is_acked = event.ok

    def gone(self) -> None:
        self._sent = {}


class AmqpConsumer(Actor):
    """Binds a queue to all that is witnessed of `amq.topic`."""

    def __init__(self, part: Mqtt, queue: str) -> None:
        super().__init__(part.run, "amqp-consumer")
        self.part, self.queue = part, queue
        self.receiver = Receiver(queue, 2, is_ordered=False)
        self.is_bound = False

    def begin(self) -> None:
        if not self.is_bound:
            self.amqp.bind(CHANNEL, self.queue, "amq.topic", self.part.witnessed.replace("/", "."))
        self.amqp.consume(CHANNEL, self.queue, "c")

    def handle(self, event: ClientEvent) -> None:
        history = self.part.history
        match event:
            case Replied(method=methods.QueueBindOk()):
                assert self.client is not None
                self.is_bound = True
                history.spans.append(Span(self.receiver, self.part.witnessed, self.client, is_acked=True))
            case Received(method=methods.BasicDeliver() as deliver):
                message = history.message_of(deliver.routing_key.replace(".", "/"), event.body)
                if deliver.redelivered or message.is_foreign:
                    self.receiver.arrivals.setdefault(message, 0)
                else:
                    history.arrive(self.receiver, message, is_current=True)
                self.amqp.ack(CHANNEL, deliver.delivery_tag)
