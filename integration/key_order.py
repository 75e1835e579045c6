"""Order by key under faults, on three real nodes: python -m integration.key_order [--kills 6]

Consumers work on messages, nack some, and lose their sockets in the middle of their work. Meanwhile nodes are killed,
every other time the queue's leader. All clients share one event loop, so the ledger sees their steps in order.
"""

import argparse
import asyncio
import contextlib
import random
import sys
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from integration.harness import HOST, Cluster, temporary_directory
from node.message.properties import BasicProperties
from tests.amqp_client import AmqpClient, ClientEvent, Confirmed, ConnectionReady, Received

QUEUE = "by-key"
CHANNEL = 1
CONSUMERS = 20
WORK_S = 0.005
NACK_SHARE, CRASH_SHARE = 0.05, 0.003
BATCH = 100
WAIT_S_MAX = 60.0
RECONNECT_S = 0.1

Message = tuple[int, int]
"""A key, and the number of the message within it, from 1."""


@dataclass(slots=True)
class Ledger:
    """What the clients have seen. A message may be done again after a lost ack, but not once its successor is out."""

    published: Counter[int] = field(default_factory=Counter)
    delivered: Counter[int] = field(default_factory=Counter)
    done: set[Message] = field(default_factory=set)
    holders: dict[int, Connection] = field(default_factory=dict)
    counts: Counter[str] = field(default_factory=Counter)
    out_of_order: int = 0
    held_twice: int = 0

    @property
    def missing(self) -> int:
        return self.published.total() - len(self.done)

    def deliver(self, connection: Connection, key: int, number: int) -> None:
        is_early = number > 1 and (key, number - 1) not in self.done
        self.out_of_order += is_early or number < self.delivered[key]
        self.held_twice += key in self.holders
        self.counts["deliveries of what was done"] += (key, number) in self.done
        self.holders[key], self.delivered[key] = connection, number

    def disconnect(self, connection: Connection) -> None:
        self.holders = {key: holder for key, holder in self.holders.items() if holder is not connection}


class Connection(asyncio.Protocol):
    """A client with one channel. It holds a key from the moment at which the delivery arrives."""

    transport: asyncio.Transport

    def __init__(self, ledger: Ledger) -> None:
        self.amqp = AmqpClient()
        self._ledger = ledger
        self._events: asyncio.Queue[ClientEvent | None] = asyncio.Queue()

    def data_received(self, data: bytes) -> None:
        for event in self.amqp.receive_data(data):
            if isinstance(event, Received):
                self._ledger.deliver(self, *_message_of(event))
            self._events.put_nowait(event)
        self.transport.write(self.amqp.data_to_send())

    def connection_lost(self, _error: Exception | None) -> None:
        self._ledger.disconnect(self)
        self._events.put_nowait(None)

    def flush(self) -> None:
        if self.transport.is_closing():
            raise ConnectionResetError
        self.transport.write(self.amqp.data_to_send())

    async def expect[E](self, kind: type[E]) -> E:
        while True:
            self.flush()
            if isinstance(event := await self._events.get(), kind):
                return event


class Trial:
    def __init__(self, cluster: Cluster, *, keys: int, seed: int) -> None:
        self.ledger = Ledger()
        self._cluster = cluster
        self._keys = keys
        self._rng = random.Random(seed)
        self._batch: list[Message] = []  # not confirmed yet
        self._is_publishing = True

    async def run(self, *, kills: int, between: int) -> Ledger:
        """`between`: the messages to be done before each kill, while the node is down, and at the end."""
        cluster, ledger = self._cluster, self.ledger
        arguments = {"x-order-by": "header:key"}
        cluster.nodes[0].api("PUT", f"queues/%2F/{QUEUE}", {"durable": True, "arguments": arguments})
        async with asyncio.TaskGroup() as group:
            clients = [
                group.create_task(self._connected(each))
                for each in [self._publish] + [self._consume] * CONSUMERS
            ]
            for kill in range(kills):
                await self._progress(between)
                leader = await asyncio.to_thread(lambda: cluster.wait_leader(cluster.group_of(QUEUE)))
                victim = (
                    self._rng.choice([each for each in cluster.nodes if each is not leader])
                    if kill % 2
                    else leader
                )
                await asyncio.to_thread(victim.kill)
                ledger.counts["node kills"] += 1
                await self._progress(between)
                await asyncio.to_thread(cluster.restart, victim)
            await self._progress(between)
            self._is_publishing = False
            with contextlib.suppress(TimeoutError):
                await _until(lambda: not ledger.missing)
            for client in clients:
                client.cancel()
        return ledger

    async def _progress(self, count: int) -> None:
        goal = len(self.ledger.done) + count
        await _until(lambda: len(self.ledger.done) >= goal)

    async def _connected(self, client: Callable[[Connection], Awaitable[None]]) -> None:
        """Run a client again and again, each time through any node."""
        loop = asyncio.get_running_loop()
        while True:
            port = self._rng.choice(self._cluster.nodes).amqp
            with contextlib.suppress(ConnectionError):
                transport, connection = await loop.create_connection(
                    lambda: Connection(self.ledger), HOST, port
                )
                connection.transport = transport
                try:
                    connection.amqp.open()
                    await connection.expect(ConnectionReady)
                    connection.amqp.open_channel(CHANNEL)
                    await client(connection)
                finally:
                    transport.abort()
            await asyncio.sleep(RECONNECT_S)

    async def _publish(self, connection: Connection) -> None:
        """Keep a backlog of three messages a key. A batch without its confirms is sent again, and deduplicated."""
        connection.amqp.confirm_select(CHANNEL)
        published = self.ledger.published
        while True:
            for key, number in self._batch:
                body = b"%d %d" % (key, number)
                properties = BasicProperties(headers={"key": key, "x-dedup-id": body})
                connection.amqp.publish(CHANNEL, "", QUEUE, body, properties)
            unconfirmed = len(self._batch)
            while unconfirmed:
                confirmed = await connection.expect(Confirmed)
                assert confirmed.ok
                unconfirmed -= len(confirmed.seqs)
            self._batch = []
            await _until(lambda: self._is_publishing and self.ledger.missing < 3 * self._keys, None)
            for key in self._rng.choices(range(self._keys), k=BATCH):
                published[key] += 1
                self._batch.append((key, published[key]))

    async def _consume(self, connection: Connection) -> None:
        ledger, amqp = self.ledger, connection.amqp
        amqp.qos(CHANNEL, self._rng.choice((1, 10, 100)))
        amqp.consume(CHANNEL, QUEUE, "worker")
        while True:
            event = await connection.expect(Received)
            await asyncio.sleep(WORK_S)
            connection.flush()
            if self._rng.random() < CRASH_SHARE:
                ledger.counts["consumer kills"] += 1
                return
            key, number = _message_of(event)
            ledger.holders.pop(key, None)
            if self._rng.random() < NACK_SHARE:
                ledger.counts["nacks"] += 1
                amqp.nack(CHANNEL, event.method.delivery_tag)
            else:
                ledger.done.add((key, number))
                amqp.ack(CHANNEL, event.method.delivery_tag)


def _message_of(event: Received) -> Message:
    key, number = event.body.split()
    return int(key), int(number)


async def _until(holds: Callable[[], bool], wait_s_max: float | None = WAIT_S_MAX) -> None:
    async with asyncio.timeout(wait_s_max):
        while not holds():
            await asyncio.sleep(0.01)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m integration.key_order", description=__doc__.split("\n")[0]
    )
    parser.add_argument("--kills", type=int, default=6, help="of nodes")
    parser.add_argument("--keys", type=int, default=1000)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    with temporary_directory() as directory, Cluster(directory) as cluster:
        trial = Trial(cluster, keys=options.keys, seed=options.seed)
        ledger = asyncio.run(trial.run(kills=options.kills, between=4_000))
    print(f"{ledger.published.total():,} messages, {len(ledger.published):,} keys, {CONSUMERS} consumers")
    print(", ".join(f"{count:,} {name}" for name, count in sorted(ledger.counts.items())))
    print(f"out of order {ledger.out_of_order}, key held twice {ledger.held_twice}, lost {ledger.missing}")
    return int(bool(ledger.out_of_order or ledger.held_twice or ledger.missing))


if __name__ == "__main__":
    sys.exit(main())
