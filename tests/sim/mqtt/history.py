"""What MQTT's publishers sent and its subscribers received, and whether a correct broker can have done so.

Every payload is unique. One failure is beyond the broker's promises, and so excuses a message: what a node had sent
before it failed may arrive after its client's next connection has begun (`Message.is_stray`).
"""

from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from node.broker.topics.names import matches, split_share
from node.protocols.mqtt.session.routing_barrier import WAIT_MS_MAX
from node.session.clients.timers import BUCKET_MS
from tests.node.parts import host_of
from tests.sim.checks.history import Violation, require

if TYPE_CHECKING:
    from tests.sim.cluster import SimCluster
    from tests.sim.sockets import SimSocket

FOREIGN = ("chain/", "greedy-")
"""Such topics are another part's. Clients that subscribe to everything only acknowledge their messages."""


@dataclass(eq=False)
class Message:
    """Args:
    stream: the messages of one stream keep their order.
    connection: of a will or a birth: counts the connections of its device.
    copies: how often it may arrive, because its publisher has sent it so often.
    is_stray: it was not acknowledged when its node failed. Or it is the will of a connection without CONNACK.
    sendings: the node and the time of each PUBLISH.
    owed: the subscriptions that must get it, if it is acknowledged.
    """

    number: int
    topic: str
    qos: int
    stream: object
    is_retained: bool = False
    is_will: bool = False
    is_resent: bool = False
    connection: int = 0
    copies: int = 0
    is_acked: bool = False
    is_stray: bool = False
    sendings: list[tuple[int, int]] = field(default_factory=list)
    owed: list[Span] = field(default_factory=list)

    @property
    def payload(self) -> bytes:
        return b"m%d" % self.number

    @property
    def is_foreign(self) -> bool:
        return self.topic.startswith(FOREIGN)

    def __repr__(self) -> str:
        return f"{'will ' * self.is_will}m{self.number} ({self.topic}, QoS {self.qos})"


@dataclass(eq=False)
class Receiver:
    """A persistent session, one connection of a clean session, a shared subscription, or an AMQP queue.

    Args:
        socket: of a clean session. It is owed nothing once that has ended.
        is_ordered: it has one consumer at a time.
        qos_owed: the highest QoS of a message that is never lost. A clean member of a share may lose those at QoS 2.
        last: by topic, the value that it is left with.
    """

    name: str
    qos: int
    socket: SimSocket | None = None
    is_ordered: bool = True
    qos_owed: int = 2
    arrivals: Counter[Message] = field(default_factory=Counter)
    last: dict[str, Message] = field(default_factory=dict)
    stored: dict[str, Message] = field(default_factory=dict)  # by topic: the last value from the store
    births: dict[str, int] = field(default_factory=dict)  # by topic: the newest connection


@dataclass(eq=False)
class Span:
    """A subscription, from its SUBSCRIBE to its UNSUBSCRIBE."""

    receiver: Receiver
    filter: str
    socket: SimSocket
    is_acked: bool = False

    def matches(self, topic: str) -> bool:
        return matches(split_share(self.filter)[1], topic)


class MqttHistory:
    """Attributes: seen: how often the situations came up that the checks are about."""

    def __init__(self, cluster: SimCluster, seen: Counter[str]) -> None:
        self._cluster = cluster
        self.seen = seen
        self.messages: dict[bytes, Message] = {}
        self.spans: list[Span] = []
        self._unawaited_ms: dict[int, int] = {}  # by node: when some other would last not have waited for it
        self._retained: dict[str, Message] = {}  # the newest of each topic
        self._streams: dict[object, list[Message]] = {}

    # -- subscriptions ---------------------------------------------------------------------------------

    def subscribe(self, receiver: Receiver, topic_filter: str, socket: SimSocket) -> Span:
        span = Span(receiver, topic_filter, socket)
        self.spans.append(span)
        return span

    def subscribed(self, span: Span) -> None:
        span.is_acked = True

    def end(self, span: Span) -> None:
        """It is still owed what has been acknowledged so far, unless that waits in a node's memory."""
        self.spans.remove(span)
        for message in self.messages.values():
            if span in message.owed and not (message.is_acked and span.receiver.socket is None):
                message.owed.remove(span)

    # -- failures --------------------------------------------------------------------------------------

    def epochs(self, node: int) -> dict[int, int]:
        """Of the node's streams, by group."""
        host = host_of(self._cluster.cores[node])
        return {gid: host.directory[gid].pipeline.epoch for gid in (*host.handles, *host.transients.proxies)}

    def note_reach(self, node: int) -> None:
        core, world = self._cluster.cores[node], self._cluster.world
        for other in world.machines.keys() - {node, *core.reachable_peers()}:
            self._unawaited_ms[other] = world.now_ms

    # -- publishers ------------------------------------------------------------------------------------

    def new_message(self, topic: str, qos: int, publisher: object, *, is_retained: bool = False) -> Message:
        message = Message(len(self.messages) + 1, topic, qos, (publisher, topic, qos), is_retained)
        message.owed = [
            span
            for span in self.spans
            if span.is_acked
            and 0 < qos <= span.receiver.qos_owed
            and span.receiver.qos
            and span.matches(topic)
        ]
        self.messages[message.payload] = message
        if is_retained and (other := self._retained.get(topic)):  # a resend may bring the older one back
            self._cluster.requests.replaced |= {other.payload, message.payload}
        if is_retained:
            self._retained[topic] = message
        if not qos:
            self._cluster.requests.at_most_once.add(message.payload)
        self._streams.setdefault(message.stream, []).append(message)
        return message

    def send(self, message: Message) -> None:
        message.copies = message.copies + 1 if message.qos == 1 else 1

    # -- subscribers -----------------------------------------------------------------------------------

    def message_of(self, topic: str, payload: bytes) -> Message:
        if topic.startswith(FOREIGN):
            return Message(0, topic, 0, None)
        message = self.messages.get(payload)
        if message is None or message.topic != topic:
            raise Violation("unexpected", f"{payload!r} of {topic}")
        return message

    def arrive(self, receiver: Receiver, message: Message, *, is_current: bool) -> None:
        """A live message that is no repetition of a delivery.

        Args:
            is_current: False: the subscriber's node was declared gone, and is about to close its clients.
        """
        self.seen["MQTT arrivals"] += 1
        where = f"{message} at {receiver.name}"
        receiver.arrivals[message] += 1
        require(receiver.arrivals[message] <= message.copies, "twice", where)
        receiver.last[message.topic] = message
        if not receiver.is_ordered:
            return
        born = receiver.births.get(message.topic, 0)
        if message.is_will:
            require(message.is_stray or message.connection >= born, "will after birth", where)
            return
        receiver.births[message.topic] = max(born, message.connection)
        for earlier in self._streams[message.stream] if is_current else ():
            if earlier is message:
                break
            if earlier.is_acked and earlier not in receiver.arrivals and _is_owed(earlier, receiver):
                raise Violation("gap", f"{where} comes without {earlier}")
        self._check_order(receiver, message)
        self._check_after_stored(receiver, message)

    def _check_after_stored(self, receiver: Receiver, message: Message) -> None:
        """No older value follows a stored one, unless it is repeated, or its node was stalled or out of reach."""
        stored = receiver.stored.get(message.topic)
        if stored is None or stored.stream != message.stream or stored.number <= message.number:
            return
        (node, sent_ms), *repeats = message.sendings
        is_late = self._cluster.world.now_ms - sent_ms >= WAIT_MS_MAX - BUCKET_MS
        is_excused = bool(repeats) or is_late or self._unawaited_ms.get(node, 0) >= sent_ms
        require(is_excused, "older value", f"{message} at {receiver.name} follows the stored {stored}")

    def _check_order(self, receiver: Receiver, message: Message) -> None:
        """At QoS 0 nothing is owed, but a connection sends each message once."""
        is_owed = _is_owed(message, receiver)
        if receiver.arrivals[message] > 1 or (message.qos == 1 and not is_owed):
            return
        if message.is_stray and not message.is_resent:
            return
        for later in reversed(self._streams[message.stream]):
            if later is message:
                break
            if later in receiver.arrivals:
                raise Violation("out of order", f"{message} at {receiver.name} comes after {later}")

    def arrive_retained(self, receiver: Receiver, message: Message, span: Span | None) -> None:
        """A stored value. All later ones are stored, and so routed, after the subscription is known."""
        self.seen["MQTT retained values"] += 1
        receiver.last[message.topic] = message
        if message.is_stray or message.connection:
            return
        receiver.stored[message.topic] = message
        is_stale = any(_supersedes(live, count, message) for live, count in receiver.arrivals.items())
        require(not is_stale, "stale retained value", f"{message} at {receiver.name} follows a newer one")
        if span is not None and span in self.spans and receiver.qos:
            for later in self._streams[message.stream]:
                if later.number > message.number and span not in later.owed:
                    later.owed.append(span)

    def missing(self) -> list[str]:
        """The acknowledged messages that have not arrived yet."""
        return [
            f"{message} at {span.receiver.name}"
            for message in self.messages.values()
            if message.is_acked
            for span in message.owed
            if message not in span.receiver.arrivals
            if span.receiver.socket is None or span.receiver.socket.is_open
        ]

    def check_retained(self, stored: dict[str, Message]) -> None:
        """Of the topics with one writer, the last value is stored, and each subscriber is left with it."""
        written = {
            each.topic: each for each in self.messages.values() if each.is_retained and not each.connection
        }
        for topic, message in written.items():
            value = stored.get(topic)
            if value is not None and value is not message and value.is_stray:
                self.seen["MQTT stray values that stay"] += 1
            elif message.is_acked:
                require(value is message, "retained value", f"{value} is stored, not {message}")
                for span in self.spans:
                    if span.is_acked and span.matches(topic) and span.receiver.qos:
                        last = span.receiver.last.get(topic)
                        if span.receiver.is_ordered and last is not message and not (last and last.is_stray):
                            raise Violation(
                                "retained value", f"{span.receiver.name} has {last}, not {message}"
                            )


def _is_owed(message: Message, receiver: Receiver) -> bool:
    return any(span.receiver is receiver for span in message.owed)


def _supersedes(live: Message, arrival_count: int, stored: Message) -> bool:
    """Whether `live`, which has arrived so often, was published after `stored`.

    At QoS 1 a repeat is a publication of its own: after 1, 2 and the repeat of 1, the retained value is 1.
    """
    if live.topic != stored.topic or live.number <= stored.number:
        return False
    if stored.copies == 1:
        return True
    (_, live_ms), (_, repeated_ms) = live.sendings[arrival_count - 1], stored.sendings[-1]
    return live_ms >= repeated_ms
