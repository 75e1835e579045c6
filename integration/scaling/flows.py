"""Flows of numbered messages, whose clients use every route, and can leave and connect anew all the time.

A connection may end at any time. But one that stays open must be answered: a wait that is too long fails the test.
"""

import asyncio
import contextlib
import enum
import itertools
import random
from collections import Counter, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from dataclasses import dataclass, field
from functools import partial

from websockets.exceptions import ConnectionClosed, InvalidMessage

from integration.harness import READY_S_MAX, Node
from integration.helpers import traffic
from integration.scaling import queue_drivers
from integration.scaling.all_ports import ROUTES, AllPorts, Route, Wire
from integration.scaling.ledger import Ledger, Sent
from integration.soak.flows import HEADERS, PUBLISHERS, Cursor, StreamReader
from tests.contract.driver import Done, Driver, Event, Login, Message
from tests.contract.drivers import mqtt

SIZES = (*[16] * 20, *[1000] * 10, 20_000, 150_000)
"""The large ones span several reads, records of TLS, and frames."""
BATCH_MAX = 8
PAUSE_S = 0.1
"""The mean between two batches, and between two connections."""
POLL_S = 0.05


class Kind(enum.Enum):
    """Where a flow's messages wait. The value has the protocols that read them."""

    QUEUE = ("amqp091", "amqp10", "stomp")
    SESSION = ("mqtt",)
    STREAM = ("stream",)


class Connection:
    """Each wait raises ConnectionError if the node ends the connection, or refuses something."""

    def __init__(self, wire: Wire, driver: Driver, node: Node, route: Route) -> None:
        self.driver, self.node, self.route, self.port = driver, node, route, wire.port
        self._wire = wire
        self._events: deque[Event] = deque()
        self.owed = 1
        """Requests without an answer, at first the login."""

    @property
    def has_events(self) -> bool:
        """A driver acknowledges all that it has decoded, so its user must take all that before it leaves."""
        return bool(self._events)

    async def flush(self) -> None:
        if data := self.driver.data_to_send():
            await self._wire.send(data)

    async def next_message(self) -> Message | None:
        """None for an answer. Only while none is owed may the node be silent."""
        while not self._events:
            async with _answered(f"{self.route} at {self.node.name}", READY_S_MAX if self.owed else None):
                await self.flush()
                data = await self._wire.receive()
            if not data:
                raise ConnectionError("the node has closed the socket")
            self._events += self.driver.receive(data)
        event = self._events.popleft()
        if isinstance(event, Message):
            return event
        if not isinstance(event, Done):
            raise ConnectionError(event)
        self.owed -= 1
        return None

    async def await_answers(self) -> None:
        while self.owed:
            assert await self.next_message() is None


@contextlib.asynccontextmanager
async def _answered(who: str, seconds: float | None) -> AsyncIterator[None]:
    """TimeoutError is an OSError, and would pass for the end of a connection."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise AssertionError(f"{who} is still connected, and has had no answer for {seconds} s") from None


@dataclass(slots=True)
class Scene:
    """What all flows share.

    Attributes:
        connected: the open connections of all clients.
        cut_off: those that a node has ended, with the reason.
        served: how many confirms and deliveries each route has had.
    """

    cluster: AllPorts
    seed: int
    connected: set[Connection] = field(default_factory=set)
    cut_off: dict[Connection, str] = field(default_factory=dict)
    served: Counter[tuple[Route, str]] = field(default_factory=Counter)
    dialled: Counter[tuple[Route, str]] = field(default_factory=Counter)

    def draw_route(self, draw: random.Random, protocols: tuple[str, ...], role: str) -> Route:
        """One of those that were tried least, so that even a short test has them all."""
        routes = [each for each in ROUTES if each.protocol in protocols]
        route = min(draw.sample(routes, len(routes)), key=lambda each: self.dialled[each, role])
        self.dialled[route, role] += 1
        return route

    @property
    def has_served_all_routes(self) -> bool:
        return len(+self.served) == 2 * len(ROUTES)

    @contextlib.asynccontextmanager
    async def connect(self, node: Node, route: Route, driver: Driver, name: str) -> AsyncIterator[Connection]:
        async with contextlib.AsyncExitStack() as stack:
            async with _answered(f"{route} at {node.name}", READY_S_MAX):
                wire = await stack.enter_async_context(self.cluster.dial(node, route))
            driver.connect(Login("guest", "guest", "/", name))
            connection = Connection(wire, driver, node, route)
            self.connected.add(connection)
            try:
                yield connection
            except (OSError, ConnectionClosed) as error:
                self.cut_off[connection] = repr(error)
                raise
            finally:
                self.connected.remove(connection)


class Flow:
    """One publisher and one consumer, each with one connection at a time.

    Args:
        roams: whether the clients leave a connection by themselves.
    """

    def __init__(self, scene: Scene, name: str, kind: Kind, *, roams: bool) -> None:
        self.name, self.kind, self.ledger = name, kind, Ledger()
        self.is_publishing = True
        self.is_subscribed = False
        self._scene, self._roams = scene, roams
        self._connections, self._numbers = itertools.count(), itertools.count()
        self._cursor = Cursor()

    def declare(self) -> None:
        """A session is made by its consumer."""
        api = self._scene.cluster.nodes[0].api
        if self.kind is Kind.STREAM:
            api("PUT", f"queues/%2F/{self.name}", {"durable": True, "arguments": {"x-queue-type": "stream"}})
        elif self.kind is Kind.QUEUE:
            api(
                "PUT",
                f"queues/%2F/{self.name}",
                {"durable": True, "arguments": queue_drivers.SINGLE_CONSUMER},
            )
            api("POST", f"bindings/%2F/e/amq.topic/q/{self.name}", {"routing_key": self.name})

    async def keep_publishing(self) -> None:
        draw = random.Random(f"{self._scene.seed} to {self.name}")
        protocols = ("stream",) if self.kind is Kind.STREAM else (*Kind.QUEUE.value, "mqtt")
        while self.is_publishing:
            route = self._scene.draw_route(draw, protocols, "publisher")
            batches = range(draw.randint(1, 4)) if self._roams else itertools.count()
            await self.publish(draw, route, self._new_publisher(draw, route.protocol), batches)

    def _new_publisher(self, draw: random.Random, protocol: str) -> Driver:
        """It goes through an exchange, or names the queue."""
        if self.kind is Kind.QUEUE and protocol in Kind.QUEUE.value and draw.random() < 0.7:
            return _naming_the_queue(draw, protocol)
        return PUBLISHERS[protocol]()

    async def publish(
        self, draw: random.Random, route: Route, driver: Driver, batches: Iterable[int]
    ) -> None:
        """One connection."""
        number = next(self._connections)
        await self._visit(
            draw, route, driver, f"to-{self.name}-{number}", partial(self._publish, draw, number, batches)
        )

    async def _publish(
        self, draw: random.Random, number: int, batches: Iterable[int], connection: Connection
    ) -> None:
        for _ in itertools.takewhile(lambda _: self.is_publishing, batches):
            batch = [Sent(number, next(self._numbers)) for _ in range(draw.randint(1, BATCH_MAX))]
            self.ledger.published.update(batch)
            for each in batch:
                body = traffic.encode((self.name, *each), draw.choice(SIZES))
                connection.driver.publish(Message(self.name, body, HEADERS), is_confirmed=True)
            connection.owed += len(batch)
            if self._roams and draw.random() < 0.1:
                await connection.flush()
                return  # with messages on their way
            await connection.await_answers()
            self.ledger.confirmed.update(batch)
            self._scene.served[connection.route, "publisher"] += len(batch)
            await asyncio.sleep(draw.uniform(0, 2 * PAUSE_S))

    async def keep_consuming(self) -> None:
        """It leaves only after so many messages, never after a time: a consumer that gets nothing must show."""
        draw = random.Random(f"{self._scene.seed} from {self.name}")
        while True:
            route = self._scene.draw_route(draw, self.kind.value, "consumer")
            messages_max = draw.randint(1, 30) if self._roams else None
            driver = self._new_consumer(draw, route.protocol)
            await self._visit(draw, route, driver, f"from-{self.name}", partial(self._consume, messages_max))

    def _new_consumer(self, draw: random.Random, protocol: str) -> Driver:
        if self.kind is Kind.STREAM:
            return StreamReader(self._cursor)
        if self.kind is Kind.SESSION:
            return mqtt.MqttDriver(draw.choice((4, 5)), is_persistent=True)
        return _naming_the_queue(draw, protocol, may_declare=self._roams)

    async def _consume(self, messages_max: int | None, connection: Connection) -> None:
        received: list[Sent] = []
        self.ledger.received.append(received)
        connection.driver.subscribe(self.name)
        connection.owed += 1
        while messages_max is None or len(received) < messages_max or connection.has_events:
            if message := await connection.next_message():
                name, *sent = traffic.decode(message.body)
                assert name == self.name, f"{self.name} got a message of {name}"
                received.append(Sent(*sent))
                self._scene.served[connection.route, "consumer"] += 1
                connection.driver.ack()
            self.is_subscribed |= not connection.owed
        await connection.flush()

    async def _visit(
        self,
        draw: random.Random,
        route: Route,
        driver: Driver,
        name: str,
        work: Callable[[Connection], Awaitable[None]],
    ) -> None:
        """A hasty client sends its first requests with its login. AMQP 0-9-1 does not allow that."""
        node = draw.choice(self._scene.cluster.nodes)
        is_hasty = route.protocol != "amqp091" and draw.random() < 0.5
        with contextlib.suppress(OSError, ConnectionClosed, InvalidMessage):
            async with self._scene.connect(node, route, driver, name) as connection:
                if not is_hasty:
                    await connection.await_answers()
                await work(connection)
        await asyncio.sleep(draw.uniform(0, 2 * PAUSE_S))


def _naming_the_queue(draw: random.Random, protocol: str, *, may_declare: bool = True) -> Driver:
    if protocol == "amqp091":
        return queue_drivers.Amqp091(declares=may_declare and draw.random() < 0.5)
    return queue_drivers.Amqp10() if protocol == "amqp10" else queue_drivers.Stomp()


async def until(condition: Callable[[], object], timeout_s: float = READY_S_MAX) -> bool:
    """Whether it came true."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while not condition():
                await asyncio.sleep(POLL_S)
    return bool(condition())
