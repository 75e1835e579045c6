"""Publishers of numbered messages, and the readers that must get each confirmed one."""

import asyncio
import contextlib
import itertools
import random
import struct
from collections import Counter
from collections.abc import Callable, Sequence

from integration.harness import Node
from integration.soak.flows import HEADERS, PUBLISHERS, Cursor, StreamReader
from integration.soak.memory.peer import Peer, Route
from integration.soak.memory.stage import POLL_S, Stage, while_it_moves
from node.protocols.amqp091.wire import methods
from tests.contract.driver import Driver, Message
from tests.contract.drivers import amqp091

HEAD = struct.Struct(">II")
"""The publisher, and the number of its message."""
TLS_SHARE = 0.3
LOGINS_MAX = 40
"""At once. More would wait in the listener's backlog until the node's timeout for logins closes them."""

Numbers = set[tuple[int, int]]


def draw_route(draw: random.Random, nodes: Sequence[Node], protocols: Sequence[str]) -> Route:
    return Route(draw.choice(nodes), draw.choice(protocols), draw.random() < TLS_SHARE)


class Crowd:
    """Publishers to one topic. Each waits for the confirms of a batch before it sends the next.

    Attributes:
        confirmed: for each publisher, how many of its messages. One queue confirms them in their order.
    """

    def __init__(self, stage: Stage, topic: str, routes: Sequence[Route], body: bytes) -> None:
        self._stage, self.topic, self._routes, self._body = stage, topic, routes, body
        self._peers = [Peer(stage, route, PUBLISHERS[route.protocol]()) for route in routes]
        self._tasks: list[asyncio.Task[None]] = []
        self._whole_batches: Counter[int] = Counter()
        self._is_stopped = False

    @property
    def connected(self) -> int:
        return sum(not peer.is_closed for peer in self._peers)

    @property
    def confirmed_bytes(self) -> int:
        return sum(map(self._confirmed, range(len(self._peers)))) * len(self._body)

    def confirmed(self, *, in_stream: bool) -> Numbers:
        return {
            (publisher, number)
            for publisher, route in enumerate(self._routes)
            if (route.protocol == "stream") == in_stream
            for number in range(self._confirmed(publisher))
        }

    def _confirmed(self, publisher: int) -> int:
        """One queue confirms in order. But after a refusal, nobody knows which messages of that batch it took."""
        peer = self._peers[publisher]
        return self._whole_batches[publisher] if peer.is_refused else max(peer.done - 1, 0)

    async def connect(self) -> None:
        """A node that is short of memory may turn some away."""
        turns = asyncio.Semaphore(LOGINS_MAX)

        async def log_in(publisher: int, peer: Peer) -> None:
            async with turns:
                try:
                    await peer.log_in(f"{self.topic}-{publisher}")
                except OSError:
                    peer.close()

        await asyncio.gather(*itertools.starmap(log_in, enumerate(self._peers)))

    def start(self, batch: int) -> None:
        self._tasks = [asyncio.create_task(self._publish(each, batch)) for each in range(len(self._peers))]

    async def _publish(self, publisher: int, batch: int) -> None:
        peer = self._peers[publisher]
        with contextlib.suppress(OSError):
            for number in itertools.count():
                if number % batch == 0:
                    await peer.until(lambda number=number: peer.done > number)
                    self._whole_batches[publisher] = number
                await peer.until(lambda: peer.is_writable)
                body = HEAD.pack(publisher, number) + self._body[HEAD.size :]
                peer.driver.publish(Message(self.topic, body, HEADERS), is_confirmed=True)
                peer.flush()
                await asyncio.sleep(0)

    async def stop(self) -> None:
        if self._is_stopped:
            return
        self._is_stopped = True
        for publisher, (peer, route) in enumerate(zip(self._peers, self._routes, strict=True)):
            peer.close()
            count = self._confirmed(publisher)
            self._stage.counts[route.protocol].update({"confirmed": count, "bytes": count * len(self._body)})
        await asyncio.gather(*self._tasks)


class Store:
    """A durable queue and a stream, which keep what a crowd sends to their topic."""

    def __init__(self, stage: Stage, topic: str) -> None:
        self._stage, self._topic = stage, topic
        self._received: Numbers = set()
        self._readers: list[asyncio.Task[None]] = []

    async def declare(self) -> None:
        api, topic = self._stage.api, self._topic
        await api("PUT", f"queues/%2F/{topic}", {"durable": True, "arguments": {"x-queue-type": "stream"}})
        await api("PUT", f"queues/%2F/store-{topic}", {"durable": True})
        await api("POST", f"bindings/%2F/e/amq.topic/q/store-{topic}", {"routing_key": topic})

    async def consume(self) -> None:
        cursor = Cursor()
        self._readers = self._readers or [
            asyncio.create_task(self._read("amqp091", amqp091.AmqpDriver)),
            asyncio.create_task(self._read("stream", lambda: StreamReader(cursor))),
        ]

    async def _read(self, protocol: str, new_driver: Callable[[], Driver]) -> None:
        for node in itertools.cycle(self._stage.site.nodes):
            peer = Peer(self._stage, Route(node, protocol, is_tls=False), new_driver())
            peer.on_message = lambda message: self._received.add(HEAD.unpack_from(message.body))
            with contextlib.suppress(OSError), contextlib.closing(peer):
                await peer.log_in("store")
                await peer.subscribe(self._topic)
                await peer.until(lambda: False)
            await asyncio.sleep(POLL_S)

    async def check_and_delete(self, crowd: Crowd) -> None:
        await self.consume()
        owed = crowd.confirmed(in_stream=False) | crowd.confirmed(in_stream=True)
        if not await while_it_moves(lambda: len(self._received), lambda: owed <= self._received):
            lost = sorted(owed - self._received)
            self._stage.blame(f"{self._topic} has lost {len(lost)} of {len(owed)}, such as {lost[:5]}")
        for reader in self._readers:
            reader.cancel()
        for queue in (self._topic, f"store-{self._topic}"):
            await self._stage.api("DELETE", f"queues/%2F/{queue}")


class ExclusiveSubscriber(amqp091.AmqpDriver):
    """As in the tutorials' publish and subscribe."""

    def subscribe(self, topic: str) -> None:
        queue = f"{self._name}-{topic}"
        self._amqp.send(amqp091.CONSUMING, methods.QueueDeclare(queue=queue, exclusive=True))
        self._amqp.bind(amqp091.CONSUMING, queue, "amq.topic", topic)
        self._amqp.consume(amqp091.CONSUMING, queue, queue, no_ack=self.acks_automatically)


class StalledReader:
    """It subscribes for as long as it is connected, and stops reading. If it reads again, nothing may be missing."""

    def __init__(self, stage: Stage, route: Route, name: str, *, acks_automatically: bool) -> None:
        self._stage, self._route, self._name = stage, route, name
        driver = ExclusiveSubscriber() if route.protocol == "amqp091" else PUBLISHERS[route.protocol]()
        # In MQTT that would be QoS 0, which may lose messages.
        driver.acks_automatically = acks_automatically and route.protocol != "mqtt"
        self.peer = Peer(stage, route, driver)
        self._received: Numbers = set()
        self.peer.on_message = lambda message: self._received.add(HEAD.unpack_from(message.body))

    async def subscribe(self, topic: str) -> None:
        try:
            await self.peer.log_in(self._name)
            await self.peer.subscribe(topic)
        except OSError:
            self.peer.close()
            return
        self.peer.stall()
        self._stage.counts[self._route.protocol]["stalled"] += 1

    async def check_and_close(self, crowd: Crowd) -> None:
        owed = crowd.confirmed(in_stream=self._route.protocol == "stream")
        self.peer.resume()
        if not await while_it_moves(
            lambda: len(self._received), lambda: self.peer.is_closed or owed <= self._received
        ):
            lost = len(owed - self._received)
            self._stage.blame(f"{self._name} of {self._route.protocol} has missed {lost} of {len(owed)}")
        self.peer.close()
