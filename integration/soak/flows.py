"""Steady flows of numbered messages between the protocols. Every confirmed number must reach its consumer.

A client that fails, or hears nothing, goes on at the next node. A publisher sends a number until it is confirmed.
"""

import contextlib
import itertools
import socket
import ssl
import struct
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial

from integration.harness import HOST, Node
from integration.soak.sites import port
from tests.contract.driver import Done, Driver, Event, Login, Message, Notice
from tests.contract.drivers import amqp091, amqp10, mqtt, stomp, stream
from tests.protocols.stream import frames

SILENCE_S = 5.0
BACKOFF_S = 0.2
MESSAGES_MAX = 1200
"""Of one connection. Then its client moves on, so that all nodes keep having clients."""
HEAD = struct.Struct(">Qd")
"""The number, and when it was sent."""
BODY_BYTES = 512
STREAM_BYTES_MAX = 2 << 20
HEADERS = {"persistent": "true"}
"""Without it, a message from STOMP reaches MQTT at QoS 0, which may lose it."""


class Interrupted(Exception):
    """The node has refused a request, or closed the connection."""


class QueueReceiver(amqp10.Amqp10Driver):
    """The contract's driver subscribes with a private queue, which would end with its connection."""

    def subscribe(self, topic: str) -> None:
        self._receivers.append(self._session.receiver(f"/queues/{topic}", amqp10.CREDIT))


@dataclass(slots=True)
class Cursor:
    offset: int = 0


class StreamReader(stream.StreamDriver):
    """It reads on where the last connection has stopped."""

    def __init__(self, cursor: Cursor) -> None:
        super().__init__()
        self._cursor = cursor

    def subscribe(self, topic: str) -> None:
        self._topics.append(topic)
        start = frames.OFFSET, self._cursor.offset
        self._output.append(frames.subscribe(stream.FIRST_SUBSCRIPTION, 0, topic, start, stream.CREDIT))

    def _events_of(self, frame: frames.Frame) -> Iterator[Event]:
        yield from super()._events_of(frame)
        if frame.key == frames.DELIVER:
            self._cursor.offset = frame.value.first_offset + len(frame.value.messages)


PUBLISHERS: dict[str, Callable[[], Driver]] = {
    "amqp091": amqp091.AmqpDriver,
    "amqp10": amqp10.Amqp10Driver,
    "mqtt": partial(mqtt.MqttDriver, 5),
    "stomp": stomp.StompDriver,
    "stream": stream.StreamDriver,
}


@dataclass(slots=True)
class Flow:
    """Its publisher sends to `topic` in the protocol `source`, and its consumer reads `sink_topic` in `sink`."""

    source: str
    sink: str
    new_consumer: Callable[[], Driver]
    topic: str
    sink_topic: str
    nodes: list[Node]
    silence_s: float = SILENCE_S
    trust: ssl.SSLContext | None = None
    """With it, the clients use TLS."""
    is_publishing: bool = True
    is_consuming: bool = True
    is_subscribed: bool = False
    confirmed: int = 0
    received: set[int] = field(default_factory=set)
    repeated: int = 0
    latencies: list[tuple[float, float]] = field(default_factory=list)
    """When each number first arrived, and how many seconds after it was sent."""

    @property
    def lost(self) -> int:
        return len(set(range(self.confirmed)) - self.received)

    def publish(self, rate: float) -> None:
        """At most `rate` messages a second."""
        self._keep_connected(partial(self._publish, 1 / rate), lambda: self.is_publishing, first=0)

    def consume(self) -> None:
        self._keep_connected(self._consume, lambda: self.is_consuming, first=1)

    def _keep_connected(self, work: Callable[[Node], None], goes_on: Callable[[], bool], first: int) -> None:
        for turn in itertools.count(first + len(self.topic)):
            if not goes_on():
                return
            try:
                work(self.nodes[turn % len(self.nodes)])
            except OSError, Interrupted:
                time.sleep(BACKOFF_S)

    def _publish(self, period_s: float, node: Node) -> None:
        driver = PUBLISHERS[self.source]()
        with self._connected(driver, node, self.source, f"to-{self.topic}") as events:
            for _ in range(MESSAGES_MAX):
                if not self.is_publishing:
                    return
                sent_s = time.monotonic()
                body = HEAD.pack(self.confirmed, sent_s).ljust(BODY_BYTES, b".")
                driver.publish(Message(self.topic, body, HEADERS), is_confirmed=True)
                if not isinstance(next(events), Done):
                    raise Interrupted
                self.confirmed += 1
                time.sleep(max(0.0, sent_s + period_s - time.monotonic()))

    def _consume(self, node: Node) -> None:
        driver = self.new_consumer()
        with self._connected(driver, node, self.sink, f"from-{self.topic}") as events:
            driver.subscribe(self.sink_topic)
            for event in itertools.islice(events, MESSAGES_MAX):
                self.is_subscribed = True
                if isinstance(event, Message):
                    self._note(event)
                    driver.ack()
                if not self.is_consuming:
                    return

    def _note(self, message: Message) -> None:
        number, sent_s = HEAD.unpack_from(message.body)
        if number in self.received:
            self.repeated += 1
        else:
            self.received.add(number)
            self.latencies.append((time.monotonic(), time.monotonic() - sent_s))

    @contextlib.contextmanager
    def _connected(self, driver: Driver, node: Node, protocol: str, name: str) -> Iterator[Iterator[Event]]:
        """Log in, and give the events that follow."""
        at = port(node, protocol, is_tls=self.trust is not None)
        connection = socket.create_connection((HOST, at), self.silence_s)
        if self.trust is not None:
            connection = self.trust.wrap_socket(connection, server_hostname=HOST)
        with connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            driver.connect(Login("guest", "guest", "/", name))
            events = _events(driver, connection)
            next(events)
            yield events


def _events(driver: Driver, connection: socket.socket) -> Iterator[Event]:
    """Acknowledgements leave only when all that has arrived was handled."""
    while True:
        connection.sendall(driver.data_to_send())
        if not (data := connection.recv(1 << 16)):
            raise Interrupted
        for event in driver.receive(data):
            if isinstance(event, Notice) and event.code == "connection.blocked":
                continue
            if not isinstance(event, Done | Message):
                raise Interrupted
            yield event


def declare(nodes: list[Node]) -> list[Flow]:
    """Each protocol publishes and consumes, and one flow passes a shovel."""
    api = nodes[0].api
    for queue in ("sensors", "outbound"):
        api("PUT", f"queues/%2F/{queue}", {"durable": True})
        api("POST", f"bindings/%2F/e/amq.topic/q/{queue}", {"routing_key": queue})
    ends = {"src-queue": "outbound", "dest-exchange": "amq.topic", "dest-exchange-key": "inbound"}
    api("PUT", "parameters/shovel/%2F/soak", {"value": {"src-uri": "amqp://", "dest-uri": "amqp://", **ends}})
    api("PUT", "queues/%2F/log", {"durable": True, "arguments": {"x-queue-type": "stream"}})
    api("PUT", "policies/%2F/log", {"pattern": "^log$", "definition": {"max-length-bytes": STREAM_BYTES_MAX}})
    return [
        Flow("amqp091", "stomp", partial(stomp.StompDriver, is_durable=True), "orders", "orders", nodes),
        Flow("stomp", "mqtt", partial(mqtt.MqttDriver, 5, is_persistent=True), "commands", "commands", nodes),
        Flow("mqtt", "amqp10", QueueReceiver, "sensors", "sensors", nodes),
        Flow("amqp10", "amqp091", amqp091.AmqpDriver, "invoices", "invoices", nodes),
        Flow("stream", "stream", partial(StreamReader, Cursor()), "log", "log", nodes),
        Flow("amqp091", "amqp091", amqp091.AmqpDriver, "outbound", "inbound", nodes),
    ]
