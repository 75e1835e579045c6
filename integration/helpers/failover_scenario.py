"""Shared by the tests of features across a failover: clients, kills, and the steps of all tests."""

import functools
import time
from collections.abc import Callable, Iterator
from typing import Any

import aio_pika
import aio_pika.exceptions
import pika
import pika.exceptions
import pytest

from integration.clients.blocking import Channel, Client
from integration.harness import ANSWER_S_MAX, Cluster, Node, wait_for
from integration.helpers.raw_client import BODY, Raw, content, frame, method, publish

SHARDS = 2
"""More than one, so that dead letters go from one to another."""
WAIT_MS = 8000
"""Times to live, delays and timeouts: they begin before the first kill, and end after it."""

Steps = Iterator[None]
Prepare = Callable[["Scenario"], Steps]

_PREPARED: dict[str, Prepare] = {}
_TIMED: dict[str, Prepare] = {}


def across_leaders(steps: Prepare) -> Callable[[Scenario], None]:
    """Make a test of a generator: up to its `yield` before the kills, the rest after them."""
    return _test_of(steps, _PREPARED)


def timed_across_leaders(steps: Prepare) -> Callable[[Scenario], None]:
    """As `across_leaders`, for what lasts `WAIT_MS`: prepared last, right before the first kill."""
    return _test_of(steps, _TIMED)


def _test_of(steps: Prepare, kept: dict[str, Prepare]) -> Callable[[Scenario], None]:
    kept[steps.__name__] = steps

    @functools.wraps(steps)
    def test(scenario: Scenario) -> None:
        scenario.resume(steps.__name__)

    return test


class Scenario:
    """A cluster in which leaders die, and the clients of all tests.

    Attributes:
        first_node: the node that dies first; `first` is a channel to it.
        kept_node: a node that lives on; `kept` is a connection to it.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.victims: list[Node] = []
        self._leaders: list[Node] = []
        for group in range(1, SHARDS + 1):
            leader = cluster.wait_leader(group)
            if leader not in self._leaders:
                self._leaders.append(leader)
        self.first_node = self._leaders[0]
        self.kept_node = next(node for node in cluster.nodes if node not in self._leaders)
        self.first = confirming(connect(self.first_node))
        self.kept = connect(self.kept_node)
        self._verifier: Client | None = None
        self._steps = {name: prepare(self) for name, prepare in (_PREPARED | _TIMED).items()}

    def run(self) -> None:
        """Prepare all tests, then kill each node that leads a shard, and start it again."""
        started = 0.0
        for name, steps in self._steps.items():
            if name in _TIMED:
                started = started or time.monotonic()
            next(steps)
        for leader in self._leaders:
            leader.kill()
            in_time = len(self.victims) > 0 or time.monotonic() - started < WAIT_MS / 1000
            assert in_time, "what should last across the kill was over before it"
            self._bring_back(leader)
        self._verifier = connect(self.victims[-1])

    def _bring_back(self, node: Node) -> None:
        self.victims.append(node)
        for group in range(1, SHARDS + 1):
            self.cluster.wait_leader(group)
        self.cluster.restart(node)

    def resume(self, name: str) -> None:
        """What a test does after the kills."""
        assert next(self._steps[name], self) is self, "a test has one yield"

    def verifier(self) -> Channel:
        """A channel to a node that was killed and is back."""
        assert self._verifier is not None
        return confirming(self._verifier)

    def ready(self, queue: str) -> int | None:
        """Ready messages of a queue as another node sees them; None: it is not there."""
        found = [each for each in self.victims[-1].status()["queues"] if each["name"] == queue]
        return int(found[0]["ready"]) if found else None

    def close(self) -> None:
        """End what is left of the clients."""
        for connection in (self.kept, self._verifier):
            if connection is not None:
                connection.close()


class Consumer:
    """A consumer, the bodies that it got, and when it was cancelled (0.0: it was not)."""

    def __init__(self, connection: Client, queue: str, **options: Any) -> None:
        self.channel = connection.channel()
        self.bodies: list[bytes] = []
        self.cancelled_s = 0.0
        prefetch, is_global = options.pop("prefetch", 0), options.pop("global_qos", False)
        if prefetch:
            self.channel.basic_qos(prefetch_count=prefetch, global_qos=is_global)
        self.channel.add_on_cancel_callback(self._on_cancel)
        self.tag = self.channel.basic_consume(queue, self._on_message, **options)

    def _on_message(self, _channel: Channel, _method: Any, _properties: Any, body: bytes) -> None:
        self.bodies.append(body)

    def _on_cancel(self, _method: Any) -> None:
        self.cancelled_s = time.time()

    def wait(self, count: int) -> list[bytes]:
        """The bodies, once there are so many."""
        wait_for(lambda: len(self.bodies) >= count, ANSWER_S_MAX)
        return self.bodies


class Transaction(Raw):
    """A channel in transactions, which pika's connection does not know."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self.open()
        self.send(method(1, 90, 10))
        self.wait(90, 11)

    def publish(self, queue: str, text: str) -> None:
        """Publish in the transaction."""
        body = text.encode()
        self.send(publish(1, queue) + content(1, len(body)) + frame(BODY, 1, body))

    def commit(self) -> None:
        """Returns when the broker has it."""
        self.send(method(1, 90, 20))
        self.wait(90, 21)


def connect(node: Node) -> Client:
    return Client(pika.URLParameters(node.url))


def confirming(connection: Client) -> Channel:
    channel = connection.channel()
    channel.confirm_delivery()
    return channel


def declare(channel: Channel, queue: str, **arguments: object) -> None:
    """Declare a durable queue; `max_length=3` means the argument `x-max-length`."""
    named = {f"x-{name.replace('_', '-')}": value for name, value in arguments.items()}
    channel.queue_declare(queue, durable=True, arguments=named)


def send(channel: Channel, queue: str, *bodies: str, **properties: Any) -> None:
    for body in bodies:
        channel.basic_publish("", queue, body.encode(), pika.BasicProperties(**properties))


async def refusal_to_publish(url: str, queue: str, **properties: Any) -> str:
    """Why the broker closes the channel of who publishes such a message. Fails if the message is taken."""
    async with await aio_pika.connect(url) as connection:
        channel = await connection.channel(publisher_confirms=True)
        with pytest.raises(aio_pika.exceptions.ChannelClosed) as closed:
            await channel.default_exchange.publish(aio_pika.Message(b"", **properties), queue)
    return str(closed.value)


def drain(channel: Channel, queue: str) -> list[str]:
    """Take all that is ready."""
    bodies = []
    while (found := channel.basic_get(queue, auto_ack=True))[0]:
        bodies.append(found[2].decode())
    return bodies


def take_when_there(channel: Channel, queue: str) -> tuple[float, Any, Any, str]:
    """Wait for one message and take it; returns (when, method, properties, body)."""
    found = wait_for(lambda: _taken(channel.basic_get(queue, auto_ack=True)), ANSWER_S_MAX)
    assert found, f"nothing comes to {queue}"
    method, properties, body = found
    return time.time(), method, properties, body.decode()


def _taken(found: tuple[Any, Any, Any]) -> tuple[Any, Any, Any] | None:
    return found if found[0] else None
