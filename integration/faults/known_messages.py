"""Confirmed messages in queues, in a stream and as retained MQTT messages, which are read back byte for byte."""

import contextlib
import random
from collections.abc import Iterator
from copy import deepcopy
from typing import Any, Self

import pika

from integration.clients.blocking import Channel
from integration.harness import ANSWER_S_MAX, Node, wait_for
from integration.mqtt.cluster import port
from integration.mqtt.raw_client import RawClient
from integration.nothing_lost import connected
from tests.protocols.mqtt import client as wire

QUEUES = ("north", "east", "south", "west")
STREAM, RETAINED = "events", "retained"
SIZES = (20, 20, 200, 200, 900, 3000)
LARGE_BYTES = 70_000
"""Takes two of LMDB's values."""


class WrongDelivery(AssertionError):
    """A client got what nobody has sent, or got it twice or out of order."""


class KnownMessages:
    """`sent` has the bodies by the name of their place, in order. A body begins with its own name."""

    def __init__(self) -> None:
        self.sent: dict[str, list[bytes]] = {name: [] for name in (*QUEUES, STREAM, RETAINED)}
        self._unconfirmed: set[bytes] = set()

    def copy(self) -> Self:
        return deepcopy(self)

    def declare(self, node: Node) -> None:
        with connected(node) as channel:
            for name in QUEUES:
                channel.queue_declare(name, durable=True)
            channel.queue_declare(STREAM, durable=True, arguments={"x-queue-type": "stream"})

    def send(self, node: Node, count: int) -> None:
        """So many more to each place."""
        with connected(node) as channel, _device(node) as device:
            channel.confirm_delivery()
            for name, bodies in [*self.sent.items()] * count:
                label = f"{name}/{len(bodies)}"
                draw = random.Random(label)
                body = f"{label} ".encode() + draw.randbytes(
                    LARGE_BYTES if len(bodies) in (3, 23) else draw.choice(SIZES)
                )
                bodies.append(body)
                self._unconfirmed.add(body)
                if name == RETAINED:
                    assert device.ask(wire.publish(label, body, qos=1, retain=True)).reason < 0x80
                else:
                    properties = pika.BasicProperties(delivery_mode=2, message_id=label)
                    channel.basic_publish("", name, body, properties, mandatory=True)
                self._unconfirmed.remove(body)

    def missing(self, node: Node) -> set[str]:
        """Reads all, and leaves it there. Returns the places that lack a message. Raises WrongDelivery.

        A reader stops at the last message, so `send` should come just before.
        """
        lacking = set()
        for name, sent in self.sent.items():
            confirmed = set(sent) - self._unconfirmed
            if name == RETAINED:
                found = _read_retained(node, confirmed)
            else:
                with connected(node) as channel:
                    found = _read_queue(channel, name, sent[-1])
            arrived = set(found)
            if found != [body for body in sent if body in arrived]:
                strangers = [body[:40] for body in found if body not in sent]
                raise WrongDelivery(f"{name} has delivered {strangers or 'twice or out of order'}")
            if confirmed - arrived:
                lacking.add(name)
        return lacking


@contextlib.contextmanager
def _device(node: Node) -> Iterator[RawClient]:
    with RawClient(port(node)) as device:
        assert device.ask(wire.connect("device")).reason == 0
        yield device


def _read_queue(channel: Channel, name: str, last: bytes) -> list[bytes]:
    deliveries: list[Any] = []
    channel.basic_qos(prefetch_count=1000)
    arguments = {"x-stream-offset": "first"} if name == STREAM else {}
    channel.basic_consume(name, lambda *delivery: deliveries.append(delivery), arguments=arguments)
    wait_for(lambda: channel.is_closed or any(body == last for *_, body in deliveries), ANSWER_S_MAX, 0.005)
    found = [_checked(properties.message_id, body) for _, _, properties, body in deliveries]
    if channel.is_closed:  # a node that restarts for its damage has not shown what it has
        raise ConnectionResetError(f"the reader of {name} has lost its channel")
    return found


def _read_retained(node: Node, wanted: set[bytes]) -> list[bytes]:
    found: list[bytes] = []
    with _device(node) as device, contextlib.suppress(TimeoutError):
        assert device.ask(wire.subscribe(1, (f"{RETAINED}/#", 0))).reasons == [0]
        while not wanted.issubset(found):
            packet = device.ask()
            found.append(_checked(packet.topic, packet.payload))
    return sorted(found, key=lambda body: int(body.partition(b" ")[0].partition(b"/")[2]))


def _checked(label: str, body: bytes) -> bytes:
    if not body.startswith(f"{label} ".encode()):
        raise WrongDelivery(f"{body[:40]!r} came as {label!r}")
    return body
