"""State that stays in the memory of every node until somebody deletes it."""

import asyncio
import contextlib
import itertools
import struct
from collections.abc import Iterator

from integration.harness import Node
from integration.soak.memory.peer import Peer, Route
from integration.soak.memory.stage import PATIENCE_S, POLL_S, Stage, while_it_moves
from node.protocols.amqp091.wire import methods
from tests.amqp_client import ChannelGone, ConnectionGone, ConnectionReady, Replied
from tests.contract.driver import Done, Event, Message, Refused
from tests.contract.drivers import amqp091, mqtt
from tests.protocols.mqtt import client as wire

WINDOW = 16
"""Requests on their way."""
NOTE_BYTES = 120_000
NUMBER = struct.Struct(">I")


class QueueManager(amqp091.AmqpDriver):
    """Each declaration and deletion is one request."""

    def request(self, method: methods.Method) -> None:
        self._amqp.send(amqp091.CONSUMING, method)

    def receive(self, data: bytes) -> Iterator[Event]:
        for event in self._amqp.receive_data(data):
            match event:
                case ConnectionReady():
                    self._amqp.open_channel(amqp091.CONSUMING)
                    yield Done()
                case Replied(_, methods.QueueDeclareOk() | methods.QueueDeleteOk()):
                    yield Done()
                case ChannelGone(_, code) | ConnectionGone(code):
                    yield Refused(f"close {code}")


class Retainer(mqtt.MqttDriver):
    def retain(self, topic: str, body: bytes, packet_id: int) -> None:
        self._out.append(wire.publish(topic, body, qos=1, retain=True, packet_id=packet_id))


class UnusedQueues:
    """Each has a large argument, because small ones would take a guest an hour to declare."""

    def __init__(self, stage: Stage, prefix: str) -> None:
        self._stage, self._prefix = stage, prefix
        self.names: list[str] = []

    async def declare_until_refused(self, node: Node, bytes_max: int) -> None:
        driver = QueueManager()
        peer = Peer(self._stage, Route(node, "amqp091", is_tls=False), driver)
        with contextlib.suppress(OSError), contextlib.closing(peer):
            await peer.log_in(self._prefix)
            for sent in range(bytes_max // NOTE_BYTES):
                self.names.append(name := f"{self._prefix}-{len(self.names)}")
                note = {"x-note": name.ljust(NOTE_BYTES, ".")}
                driver.request(methods.QueueDeclare(queue=name, durable=True, arguments=note))
                peer.flush()
                async with asyncio.timeout(PATIENCE_S):
                    await peer.until(lambda sent=sent: peer.done + WINDOW > sent)

    async def delete(self) -> None:
        """All at once, and what is left by the HTTP API, which also serves when a node admits no connections."""
        driver = QueueManager()
        peer = Peer(self._stage, Route(self._stage.site.nodes[0], "amqp091", is_tls=False), driver)
        with contextlib.suppress(OSError), contextlib.closing(peer):
            await peer.log_in(self._prefix)
            for name in self.names:
                driver.request(methods.QueueDelete(queue=name))
            peer.flush()
            await while_it_moves(lambda: peer.done, lambda: peer.is_closed or peer.done > len(self.names))
        del self.names[: max(peer.done - 1, 0)]
        while self.names:
            names, self.names = self.names[:WINDOW], self.names[WINDOW:]
            await asyncio.gather(*(self._stage.api("DELETE", f"queues/%2F/{name}") for name in names))


class RetainedMessages:
    """Attributes:
    confirmed: the messages with the numbers below this.
    """

    def __init__(self, stage: Stage, prefix: str, body: bytes) -> None:
        self._stage, self._prefix, self._body = stage, prefix, body
        self._sent = self.confirmed = 0

    async def publish(self, route: Route, count: int) -> None:
        """It ends early at the limit of the virtual host, and if the node closes it."""
        driver = Retainer(5)
        peer = Peer(self._stage, route, driver)
        with contextlib.suppress(OSError), contextlib.closing(peer):
            await peer.log_in(self._prefix)
            for first in range(0, count, WINDOW):
                self._sent = min(first + WINDOW, count)
                for number in range(first, self._sent):
                    body = NUMBER.pack(number) + self._body[NUMBER.size :]
                    driver.retain(f"{self._prefix}/{number}", body, number % WINDOW + 1)
                peer.flush()
                await peer.until(lambda: peer.done > self._sent)
                self._stage.counts["mqtt"]["retained"] += self._sent - self.confirmed
                self.confirmed = self._sent

    async def check(self, node: Node) -> None:
        """A new subscriber must get all."""
        received: set[int] = set()

        def note(message: Message) -> None:
            if message.body[NUMBER.size :] == self._body[NUMBER.size :]:
                received.update(NUMBER.unpack_from(message.body))

        async def read() -> None:
            for attempt in itertools.count():
                peer = Peer(self._stage, Route(node, "mqtt", is_tls=False), mqtt.MqttDriver(5))
                peer.on_message = note
                with contextlib.suppress(OSError), contextlib.closing(peer):
                    await peer.log_in(f"{self._prefix}-reader-{attempt}")
                    await peer.subscribe(f"{self._prefix}.#")
                    await peer.until(lambda: False)
                await asyncio.sleep(POLL_S)

        reader = asyncio.create_task(read())
        if not await while_it_moves(lambda: len(received), lambda: received >= set(range(self.confirmed))):
            self._stage.blame(f"{node.name} has {len(received)} of {self.confirmed} retained messages")
        reader.cancel()

    async def clear(self, route: Route) -> None:
        """By empty messages, which is much quicker than `delete`. But an alarm would block them."""
        driver = Retainer(5)
        peer = Peer(self._stage, route, driver)
        with contextlib.suppress(OSError), contextlib.closing(peer):
            await peer.log_in(self._prefix)
            for number in range(self._sent):
                driver.retain(f"{self._prefix}/{number}", b"", number + 1)
            peer.flush()
            async with asyncio.timeout(PATIENCE_S):
                await peer.until(lambda: peer.done > self._sent)
            self._sent = self.confirmed = 0
        await self.delete()

    async def delete(self) -> None:
        numbers, self._sent, self.confirmed = range(self._sent), 0, 0
        for first in numbers[::WINDOW]:
            paths = (f"mqtt/retained/%2F/{self._prefix}%2F{each}" for each in numbers[first : first + WINDOW])
            await asyncio.gather(*(self._stage.api("DELETE", path) for path in paths))
