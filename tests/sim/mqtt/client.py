"""An MQTT client that follows the specification: it keeps its session's state, and goes on with it at any node."""

from collections import deque
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING

from node.broker.topics.subscriptions import session_queue_name
from node.limits import REQUEUE_TIMEOUT_MS
from tests.protocols.mqtt import client as packets
from tests.protocols.mqtt.client import Packet, Will
from tests.sim.checks.history import Violation, require
from tests.sim.checks.requests import Request
from tests.sim.cluster import SimMqttClient
from tests.sim.mqtt.history import Message

if TYPE_CHECKING:
    from tests.sim.mqtt.part import Mqtt

KEPT_S = 500_000
"""Longer than all jumps of the clocks in a run."""
FAILURE = 0x80
PACKET_IDS = (3, 12)
"""A client has so few that each names many messages."""
PATIENCE_MS = 1_500
"""For CONNACK."""


@dataclass
class Link:
    """One connection, with the epochs of its node's streams at its begin.

    Args:
        has_failed: its node has, before the client's next CONNACK. Or the next connection has waited to its deadline.
    """

    socket: SimMqttClient
    epochs: dict[int, int]
    sent: list[Message] = field(default_factory=list)
    ended_ms: int = 0
    has_failed: bool = False


class MqttClient:
    """Subclasses say what to publish and what to subscribe to.

    Attributes:
        sockets: all that are open, also those that it has given up and reads no more.
        queues: that of its session, and those of its shared subscriptions.
        is_calm: it begins nothing new, and gives up no connection.
        unacked: its messages by packet id, oldest first. None: PUBREL is sent.
    """

    def __init__(
        self, part: Mqtt, name: str, *, expiry_s: int, version: int = 0, nodes: tuple[int, ...] = ()
    ) -> None:
        self.part, self.run = part, part.run
        self.name, self.expiry_s, self.nodes = name, expiry_s, nodes
        self.rng, self.history = part.run.rng, part.history
        self.version = version or self.rng.choice((4, 5, 5))
        self.restlessness = self.rng.choice((0, 0.02, 0.1))
        self.socket: SimMqttClient | None = None
        self.sockets: list[SimMqttClient] = []
        self.links: list[Link] = []  # since the last CONNACK
        self.connections = 0
        self.is_connected = self.is_calm = self.is_stopped = False
        self.unacked: dict[int, Message | None] = {}
        self._has_session = self._is_deaf = False
        self._last_id = self._connect_ms = self._receive_max = 0
        self._packet_ids = self.rng.choice(PACKET_IDS)
        self._acks_at_once = self.rng.random() < 0.5
        self._acks: deque[tuple[str, int]] = deque()  # that are due
        self._in_flight: set[int] = set()  # deliveries of this connection
        self._received: dict[int, bytes] = {}  # at QoS 2, until PUBREL
        self._delivered: set[tuple[int, bytes, bool]] = set()
        self._payloads: dict[int, bytes] = {}  # of the last delivery with each packet id
        self.queues = [session_queue_name(name)]
        if expiry_s != KEPT_S:
            self.request(Request.DELETE)
        part.clients.append(self)
        self.run.world.after(self.rng.randint(0, 50), self._act)

    # -- for subclasses --------------------------------------------------------------------------------

    def will(self) -> Will | None:
        """Of the next connection."""
        return None

    def begin(self, *, is_present: bool) -> None:
        """CONNACK has come."""

    def act(self) -> None:
        """It is time to do something."""

    def take(self, message: Message, packet: Packet) -> None:
        """A delivery that is no repetition."""

    def answered(self, packet: Packet) -> None:
        """SUBACK or UNSUBACK."""

    def gone(self) -> None:
        """The connection has ended, or is given up."""

    @property
    def is_idle(self) -> bool:
        return self.is_connected and not (self._is_deaf or self.unacked or self._in_flight or self._received)

    def send(self, *parts: bytes) -> None:
        assert self.socket is not None
        self.socket.send(*parts)

    def note(self, *values: object) -> None:
        self.run.world.note(f"n{self.socket.node}" if self.socket else "-", self.name, *values)

    def request(self, request: Request, payload: bytes | None = None) -> None:
        """A packet does not tell from which of its queues a delivery has come."""
        for queue in self.queues:
            self.run.cluster.requests.make(request, queue, payload)

    def publish(self, topic: str, qos: int, *, is_retained: bool = False) -> Message | None:
        """None: too many are in flight."""
        packet_id = self._last_id % self._packet_ids + 1
        if packet_id in self.unacked:
            return None
        message = self.history.new_message(topic, qos, self, is_retained=is_retained)
        message.is_resent = qos > 0 and self.expiry_s == KEPT_S
        if qos:
            self._last_id, self.unacked[packet_id] = packet_id, message
        self._send_publish(packet_id, message, is_dup=False)
        return message

    def _send_publish(self, packet_id: int, message: Message, *, is_dup: bool) -> None:
        assert self.socket is not None
        self.note("publishes", message, packet_id)
        self.history.send(message)
        message.sendings.append((self.socket.node, self.run.world.now_ms))
        self.links[-1].sent.append(message)
        packet = packets.publish(
            message.topic, message.payload, version=self.version, qos=message.qos, packet_id=packet_id,
            retain=message.is_retained, dup=is_dup,
        )  # fmt: skip
        self.send(packet)

    # -- connections -----------------------------------------------------------------------------------

    def _act(self) -> None:
        if self.is_stopped:
            return
        world = self.run.world
        is_restless = not self.is_calm and self.rng.random() < self.restlessness
        if self.socket is None:
            self._connect()
        elif self._is_deaf or (not self.is_connected and world.now_ms - self._connect_ms > PATIENCE_MS):
            self.give_up()
        elif is_restless:
            self._is_deaf = True  # what the server says from now on is lost
        elif self.is_connected:
            self._send_acks(len(self._acks) if self.is_calm else self.rng.randint(0, 2 * len(self._acks)))
            self.act()
        world.after(self.rng.randint(1, 2 * self.run.limits.actor_ms), self._act)

    def _connect(self) -> None:
        up = [node for node in self.run.cluster.running() if not self.nodes or node in self.nodes]
        if not up:
            return
        socket = self.socket = SimMqttClient(self.run.cluster, self.rng.choice(up), version=self.version)
        socket.on_packet, socket.on_gone = partial(self._on_packet, socket), partial(self._on_gone, socket)
        self.sockets.append(socket)
        self.links.append(Link(socket, self.history.epochs(socket.node)))
        self.connections += 1
        self._connect_ms = self.run.world.now_ms
        self._receive_max = self.rng.choice((1, 3, 20)) if self.version == 5 else 65_535
        self.note("connects", socket.conn)
        properties = {"session_expiry": self.expiry_s, "receive_maximum": self._receive_max}
        self.send(
            packets.connect(
                self.name,
                version=self.version,
                clean=not self.expiry_s,
                will=self.will(),
                properties=properties,
            )
        )

    def give_up(self) -> None:
        """The server learns of it at once, later, or only by the takeover."""
        socket = self.socket
        assert socket is not None
        self.note("gives up", socket.conn)
        self._forget_connection()
        if (delay_ms := self.rng.choice((0, 100, None))) is not None:
            self.run.world.after(delay_ms, socket.drop)
        self._connect()

    def say_goodbye(self) -> None:
        """DISCONNECT, and the next connection at once."""
        socket = self.socket
        assert socket is not None
        self.note("disconnects", socket.conn)
        self._forget_connection()
        socket.hang_up(packets.disconnect())
        self._connect()

    def _on_gone(self, socket: SimMqttClient) -> None:
        self.sockets.remove(socket)
        if socket is self.socket:
            self.note("has lost", socket.conn)
            self._forget_connection()

    def _forget_connection(self) -> None:
        self.socket, self.is_connected, self._is_deaf = None, False, False
        self._acks.clear()
        self._in_flight.clear()
        self.links[-1].ended_ms = self.run.world.now_ms
        if self.expiry_s != KEPT_S:
            self.unacked.clear()
            self._received.clear()
            self._delivered.clear()
        self.gone()

    def leave(self) -> None:
        """End the session, at once or after a second. Before version 5, only a clean one can do that."""
        self.is_stopped = True
        self.request(Request.DELETE)
        if self.expiry_s and self.version == 5 and self.is_connected:
            self.send(packets.disconnect(0, {"session_expiry": self.rng.choice((0, 1))}))
        else:
            self._start_clean()

    def _start_clean(self) -> None:
        """Again, if the node closes the connection before it has accepted it: it may install a snapshot just then."""

        def on_packet(packet: Packet) -> None:
            if packet.kind == "CONNACK" and not packet.reason:
                socket.on_gone = None
                socket.send(packets.disconnect())

        cluster = self.run.cluster
        socket = SimMqttClient(cluster, self.rng.choice(cluster.running()), on_packet, self._start_clean)
        socket.send(packets.connect(self.name))

    # -- the server's packets --------------------------------------------------------------------------

    def _on_packet(self, socket: SimMqttClient, packet: Packet) -> None:
        self.part.on_packet(socket.node)
        if socket is not self.socket or self._is_deaf:
            return
        self.note("gets", packet.kind, packet.packet_id, packet.reason, packet.payload, "dup" * packet.dup)
        if packet.kind == "DISCONNECT" or (packet.kind == "CONNACK" and packet.reason):
            self.history.seen[f"MQTT clients sent away with {packet.reason:#x}"] += 1
            socket.drop()
            return
        require(self.is_connected != (packet.kind == "CONNACK"), "protocol", f"{self.name} gets {packet}")
        if packet.kind == "CONNACK":
            self._on_connack(packet)
        elif packet.kind == "PUBLISH":
            self._on_publish(packet)
        elif packet.kind == "PUBREL":
            self._received.pop(packet.packet_id, None)
            self._acks.append(("PUBCOMP", packet.packet_id))
        elif packet.kind in ("SUBACK", "UNSUBACK"):
            self.answered(packet)
        else:
            self._on_ack(packet)
        if self._acks_at_once or self.is_calm:
            self._send_acks(len(self._acks))

    def _on_connack(self, packet: Packet) -> None:
        require(packet.is_present or not self._has_session, "session lost", self.name)
        require(not packet.is_present or self.expiry_s > 0, "clean session is present", self.name)
        self.is_connected, self._has_session = True, self.expiry_s == KEPT_S
        self.history.seen["MQTT sessions resumed"] += packet.is_present
        while len(self.links) > 1:
            self._judge(self.links.pop(0))
        for packet_id, message in self.unacked.items():
            if message is None:
                self.send(packets.ack("PUBREL", packet_id))
            else:
                self.history.seen[f"MQTT publishes repeated at QoS {message.qos}"] += 1
                self._send_publish(packet_id, message, is_dup=True)
        self.begin(is_present=packet.is_present)

    def _judge(self, link: Link) -> None:
        is_overdue = self.run.world.now_ms - link.ended_ms >= REQUEUE_TIMEOUT_MS
        link.has_failed = is_overdue or self.part.has_failed(link.socket, link.epochs)
        self.history.seen["MQTT orderly successions"] += not link.has_failed
        for message in link.sent:
            message.is_stray |= link.has_failed and not message.is_acked

    def _on_ack(self, packet: Packet) -> None:
        packet_id = packet.packet_id
        if packet_id not in self.unacked:
            raise Violation("protocol", f"{self.name} gets {packet.kind} for the unused id {packet_id}")
        message = self.unacked[packet_id]
        expected = "PUBCOMP" if message is None else "PUBACK" if message.qos == 1 else "PUBREC"
        require(packet.kind == expected, "protocol", f"{self.name} gets {packet.kind} for {message}")
        if message is not None:
            oldest = next(each for each in self.unacked.values() if each and each.qos == message.qos)
            require(oldest is message, "acks out of order", f"{message} before {oldest}")
            message.is_acked = packet.reason < FAILURE
            self.history.seen["MQTT acknowledged" if message.is_acked else "MQTT refused"] += 1
        if packet.kind == "PUBREC" and packet.reason < FAILURE:
            self.unacked[packet_id] = None
            self.send(packets.ack("PUBREL", packet_id))
        else:
            del self.unacked[packet_id]

    def _on_publish(self, packet: Packet) -> None:
        message = self.history.message_of(packet.topic, packet.payload)
        packet_id, where = packet.packet_id, f"{message} at {self.name}"
        # A message may come as the stored value and then live, and both deliveries may get the same id.
        delivery = (packet_id, packet.payload, packet.retain)
        is_repeated = packet.dup and delivery in self._delivered
        if packet.qos:
            require(packet_id not in self._in_flight, "packet id in use", where)
            self._in_flight.add(packet_id)
            self._payloads[packet_id] = packet.payload
            require(len(self._in_flight) <= self._receive_max, "Receive Maximum exceeded", where)
            self._acks.append(("PUBACK" if packet.qos == 1 else "PUBREC", packet_id))
            self._delivered.add(delivery)
        if packet.qos == 2:
            if packet_id in self._received:
                require(self._received[packet_id] == packet.payload, "packet id in use", where)
                require(packet.dup, "repeated without DUP", where)
            # A stored value comes once for each SUBSCRIBE, so it may have had this id before.
            require(
                packet_id in self._received or not is_repeated or packet.retain, "PUBLISH after PUBREL", where
            )
            is_repeated = packet_id in self._received
            self._received[packet_id] = packet.payload
        if is_repeated:
            self.history.seen[f"MQTT deliveries repeated at QoS {packet.qos}"] += 1
        elif not message.is_foreign:
            self.take(message, packet)

    def _send_acks(self, count: int) -> None:
        due = [self._acks.popleft() for _ in range(min(count, len(self._acks)))]
        self._in_flight -= {packet_id for kind, packet_id in due if kind != "PUBREC"}
        for kind, packet_id in due:
            if kind != "PUBCOMP":
                self.request(Request.ACK, self._payloads[packet_id])
        if due:
            self.send(*[packets.ack(kind, packet_id) for kind, packet_id in due])
