"""Publishers with confirms and consumers that connect again when they are closed: a program that runs in Kubernetes.

    python -m integration.kubernetes.clients QUEUE_PREFIX SERVICE_URL POD_URL...

URLs of the scheme `mqtt` add MQTT clients, in the same order. Several URLs with spaces between them can stand in for a
Service.

It prints `started` when messages flow everywhere. When its standard input ends, it waits until they flow everywhere
again, consumes the rest, and prints its `Figures` as JSON.

No client leaves a silent node by itself within 15 s, so a node that keeps its clients waiting shows in the figures. A
message without a confirm is not sent again, so only the broker can make a duplicate.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import json
import logging
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from functools import partial

import aio_pika
from aio_pika.abc import AbstractChannel, AbstractIncomingMessage

from integration.kubernetes.mqtt_clients import MqttClients

QUEUES = 12
PUBLISH_EVERY_S = 0.5
ACK_EVERY = 4
"""So a consumer holds messages without an ack when its node fails."""
CONNECT_S_MAX = 20
RECONNECT_S = 0.2
FINISH_S_MAX = 180

Work = Callable[[AbstractChannel], Awaitable[None]]


@dataclasses.dataclass(slots=True)
class Figures:
    """What the clients saw.

    Attributes:
        lost: confirmed and never delivered.
        unmarked_duplicates: delivered again without the flag `redelivered`.
        largest_gap_s: the longest that one publisher needed to get a message to one queue confirmed, with reconnects.
        longest_wait_s: the longest that a client got neither an answer, nor a message, nor a close.
        longest_wait: who that was.
        stalled: publishers and queues for which nothing was confirmed any more at the end.
        mqtt_confirmed: the part of `confirmed` that MQTT clients have published.
        errors: how often each kind of exception ended a connection or a channel.
    """

    confirmed: int = 0
    mqtt_confirmed: int = 0
    lost: int = 0
    duplicates: int = 0
    unmarked_duplicates: int = 0
    reconnects: int = 0
    largest_gap_s: float = 0.0
    longest_wait_s: float = 0.0
    longest_wait: str = ""
    stalled: int = 0
    errors: dict[str, int] = dataclasses.field(default_factory=dict)


class Clients:
    """All clients, on one event loop."""

    def __init__(self, prefix: str, urls: list[str]) -> None:
        self.figures = Figures()
        service, *pods = [url for url in urls if not url.startswith("mqtt")]
        self._services = itertools.cycle(service.split())
        self._mqtt = MqttClients(prefix, [url for url in urls if url.startswith("mqtt")], self._waiting)
        self._pods = pods
        self._period_s = PUBLISH_EVERY_S * max(2, len(pods) - 2)  # more nodes share the same processors
        # One client for each pod begins there, so that whatever hits a pod hits clients. All others, and all
        # reconnects, go through the Service.
        self._first_urls = [*pods, *itertools.islice(self._services, len(pods))]
        self._queues = [f"{prefix}-{number}" for number in range(QUEUES)]
        self._backlog = (
            f"{prefix}-backlog"  # consumed only at the end: it must outlive the scene on the disks
        )
        self._numbers = itertools.count()
        self._confirmed: set[bytes] = set()
        self._delivered: set[bytes] = set()
        self._unconfirmed_since: dict[tuple[str, str], float] = {}
        self._flowing: set[tuple[str, str]] = set()
        self._is_publishing = True

    @property
    def _service(self) -> str:
        return next(self._services)

    async def run(self) -> None:
        await self._declare()
        count, queues = len(self._first_urls), [*self._queues, self._backlog]
        publishers = [
            self._start(f"publisher {number}", url, self._publish, queues)
            for number, url in enumerate(self._first_urls)
        ]
        publishers.append(asyncio.create_task(self._come_and_go()))
        consumers = [
            self._start(f"consumer {number}", url, self._consume, self._queues[number::count])
            for number, url in enumerate(self._first_urls)
        ]
        everywhere = count * len(queues) + 1
        await _until(lambda: len(self._flowing) == everywhere)
        assert len(self._flowing) == everywhere, f"messages flow only for {sorted(self._flowing)}"
        assert await asyncio.to_thread(self._mqtt.start, FINISH_S_MAX), "MQTT messages do not flow"
        print("started", flush=True)
        await asyncio.to_thread(sys.stdin.read)
        self._flowing.clear()
        await _until(lambda: len(self._flowing) == everywhere)
        self.figures.stalled = everywhere - len(self._flowing)
        self.figures.stalled += await asyncio.to_thread(self._mqtt.stop_publishing, FINISH_S_MAX)
        await self._cancel(publishers)
        self._is_publishing = False
        consumers.append(self._start("last consumer", self._service, self._consume, [self._backlog]))
        await _until(lambda: self._confirmed <= self._delivered)
        await self._cancel(consumers)
        self.figures.mqtt_confirmed, lost = await asyncio.to_thread(self._mqtt.finish, FINISH_S_MAX)
        self.figures.confirmed = len(self._confirmed) + self.figures.mqtt_confirmed
        self.figures.lost = len(self._confirmed - self._delivered) + lost

    async def _declare(self) -> None:
        """A queue goes to a shard that its declaring node leads. So each pod declares some, and any fault hits some."""
        await self._await_service()
        queues = [*self._queues, self._backlog]
        for number, url in enumerate(self._pods):
            async with await aio_pika.connect(url, timeout=CONNECT_S_MAX) as connection:
                channel = await connection.channel()
                for queue in queues[number :: len(self._pods)]:
                    await channel.declare_queue(queue, durable=True)

    async def _await_service(self) -> None:
        """Right after a start, the Service may not yet lead to a pod."""
        deadline = time.monotonic() + FINISH_S_MAX
        while True:
            try:
                async with await aio_pika.connect(self._service, timeout=CONNECT_S_MAX):
                    return
            except aio_pika.exceptions.AMQPError, OSError:
                if time.monotonic() > deadline:
                    raise
                await asyncio.sleep(RECONNECT_S)

    def _start(
        self, name: str, url: str, work: Callable[..., Awaitable[None]], queues: list[str]
    ) -> asyncio.Task:
        async def stay_connected() -> None:
            await self._connection(name, url, [partial(work, name, queue) for queue in queues])
            while True:
                self.figures.reconnects += 1
                await asyncio.sleep(RECONNECT_S)
                await self._connection(name, self._service, [partial(work, name, queue) for queue in queues])

        return asyncio.create_task(stay_connected())

    async def _come_and_go(self) -> None:
        """A new client for each message: the Service must not lead them to a node that cannot serve."""
        for queue in itertools.cycle(self._queues):
            work = partial(self._publish_one, "newcomer", "any queue", queue)
            await self._connection("newcomer", self._service, [work])
            await asyncio.sleep(PUBLISH_EVERY_S)

    async def _connection(self, name: str, url: str, works: list[Work]) -> None:
        """Do each work on a channel of its own, until one of them or the connection ends."""
        # aio-pika has many ways to say that a connection has ended, CancelledError among them.
        self._count_errors(
            await asyncio.gather(self._use_connection(name, url, works), return_exceptions=True)
        )

    async def _use_connection(self, name: str, url: str, works: list[Work]) -> None:
        async def on_channel(work: Work) -> None:
            with self._waiting(f"{name} for a channel"):
                channel = await connection.channel(on_return_raises=True)
            await work(channel)

        with self._waiting(f"{name} for a connection"):
            connection = await aio_pika.connect(url, timeout=CONNECT_S_MAX)
        closed = asyncio.Event()
        connection.close_callbacks.add(lambda *_: closed.set())
        tasks = [asyncio.create_task(each) for each in (closed.wait(), *map(on_channel, works))]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            await self._cancel(tasks)
            with self._waiting(f"{name} for its close"):
                await connection.close()

    async def _publish(self, name: str, queue: str, channel: AbstractChannel) -> None:
        while True:
            await self._publish_one(name, queue, queue, channel)
            await asyncio.sleep(self._period_s)

    async def _publish_one(self, name: str, lane: str, queue: str, channel: AbstractChannel) -> None:
        body = b"%d" % next(self._numbers)
        since = self._unconfirmed_since.setdefault((name, lane), time.monotonic())
        with self._waiting(f"{name} for a confirm of {queue}"):
            await channel.default_exchange.publish(aio_pika.Message(body, delivery_mode=2), queue)
        self._confirmed.add(body)
        self._flowing.add((name, lane))
        # The next message is due then, also if its publisher has no connection to send it on.
        self._unconfirmed_since[name, lane] = time.monotonic() + self._period_s
        self.figures.largest_gap_s = max(self.figures.largest_gap_s, round(time.monotonic() - since, 1))

    async def _consume(self, name: str, queue: str, channel: AbstractChannel) -> None:
        inbox: asyncio.Queue[AbstractIncomingMessage | None] = asyncio.Queue()
        channel.close_callbacks.add(lambda *_: inbox.put_nowait(None))

        async def on_message(message: AbstractIncomingMessage) -> None:
            if message.body in self._delivered:
                self.figures.duplicates += 1
                self.figures.unmarked_duplicates += not message.redelivered
            self._delivered.add(message.body)
            inbox.put_nowait(message)

        with self._waiting(f"{name} to consume {queue}"):
            await channel.set_qos(prefetch_count=50)
            await (await channel.get_queue(queue, ensure=False)).consume(on_message)
        for count in itertools.count(1):
            with self._waiting(f"{name} for a message of {queue}"):
                message = await inbox.get()
            if message is None:
                return
            if count % ACK_EVERY == 0:
                await message.ack(multiple=True)

    async def _cancel(self, tasks: list[asyncio.Task]) -> None:
        for task in tasks:
            task.cancel()
        self._count_errors(await asyncio.gather(*tasks, return_exceptions=True))

    def _count_errors(self, results: Iterable[object]) -> None:
        for name in (type(result).__name__ for result in results if isinstance(result, Exception)):
            self.figures.errors[name] = self.figures.errors.get(name, 0) + 1

    @contextlib.contextmanager
    def _waiting(self, who: str) -> Iterator[None]:
        started = time.monotonic()
        try:
            yield
        finally:
            waited_s = round(time.monotonic() - started, 1)
            if self._is_publishing and waited_s > self.figures.longest_wait_s:
                self.figures.longest_wait_s, self.figures.longest_wait = waited_s, who


@contextlib.contextmanager
def traffic(
    popen: Callable[..., subprocess.Popen[str]], python: Sequence[str], scene: str, urls: list[str]
) -> Iterator[Figures]:
    """Run this program while the block runs. The figures are filled in when it ends.

    `python`: the command that runs a module.
    """
    clients = popen(*python, __name__, scene, *urls, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert clients.stdout is not None
    figures = Figures()
    try:
        assert clients.stdout.readline() == "started\n"
        yield figures
    finally:
        output, _ = clients.communicate(timeout=4 * FINISH_S_MAX)
        print(f"\n{scene}: {output.strip()}")
    for name, value in json.loads(output).items():
        setattr(figures, name, value)


async def _until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + FINISH_S_MAX
    while not condition() and time.monotonic() < deadline:
        await asyncio.sleep(0.1)


if __name__ == "__main__":
    logging.disable()  # aio-pika logs each lost connection with a traceback
    clients = Clients(sys.argv[1], sys.argv[2:])
    asyncio.run(clients.run())
    print(json.dumps(dataclasses.asdict(clients.figures)), flush=True)
