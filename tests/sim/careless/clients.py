"""Careful and careless clients. They speak through the drivers of the contract suite, and so in any protocol."""

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, override

from node.core import NodeCore
from node.protocols.amqp10.session.session import Amqp10Session
from node.protocols.mqtt.session.service import MqttService
from node.protocols.mqtt.session.session import MqttSession
from node.protocols.stomp.options import StompOptions
from node.protocols.stomp.session.session import StompSession
from node.protocols.stream.options import StreamOptions
from node.protocols.stream.session.session import StreamSession
from node.session.clients.client import ClientSession
from tests.contract.driver import Dialect, Done, Login, Message, Notice, Refused
from tests.sim.careless.roles import Habit, Role
from tests.sim.checks.requests import name_of
from tests.sim.sockets import SimSocket

if TYPE_CHECKING:
    from tests.sim.run import Run

VHOST, TOPIC = "careless", "news"
BODY_BYTES = 1_000
BURST = 2
PACE_MS = 120


class Connection(SimSocket):
    """One of a `Client`. A stalled one stays so, whatever the faults of the run do to it."""

    def __init__(self, client: Client, node: int) -> None:
        self._client = client
        self.driver = client.dialect.new_driver()
        self.is_stalled = False
        super().__init__(client.run.cluster, node, None)

    @override
    def session_type(self, core: NodeCore) -> Callable[..., ClientSession]:
        return {
            "amqp091": self.cluster.amqp_session_type(),
            "amqp10": Amqp10Session,
            "mqtt": partial(MqttSession, service=core.service(MqttService)),
            "stomp": partial(StompSession, options=StompOptions()),
            "stream": partial(StreamSession, options=StreamOptions()),
        }[self._client.dialect.protocol]

    @override
    def received(self, data: bytes) -> None:
        for event in self.driver.receive(data):
            if self.is_open:
                self._client.handle(event)
        self.flush()

    @override
    def set_writable(self, *, is_writable: bool) -> None:
        super().set_writable(is_writable=is_writable and not self.is_stalled)

    def set_stalled(self, *, is_stalled: bool) -> None:
        self.is_stalled = is_stalled
        self.set_writable(is_writable=True)

    def flush(self) -> None:
        self.send(self.driver.data_to_send())


class Client:
    """It connects again after any refusal. `answers` counts the accepted requests of its connection, with the login."""

    def __init__(self, run: Run, rng: random.Random, name: str, dialect: Dialect) -> None:
        self.run, self.rng, self.name, self.dialect = run, rng, name, dialect
        self.connection: Connection | None = None
        self.answers = 0
        self._is_stopped = False
        run.world.after(1, self._act)

    def __str__(self) -> str:
        return f"{self.name} ({self.dialect})"

    @property
    def is_connected(self) -> bool:
        return self.connection is not None and self.connection.is_open

    def stop(self) -> None:
        self._is_stopped = True
        if self.connection is not None:
            self.connection.drop()

    def _act(self) -> None:
        if self._is_stopped:
            return
        self.run.world.after(self.rng.randint(PACE_MS // 2, PACE_MS), self._act)
        if self.is_connected:
            self.act()
        elif running := self.run.cluster.running():
            self.connection, self.answers = Connection(self, self.rng.choice(running)), 0
            self.run.world.note(f"n{self.connection.node}", "connect", str(self), self.connection.conn)
            self.connection.driver.connect(Login("guest", "guest", VHOST, self.login_name()))
        else:
            return
        self.connection.flush()

    def handle(self, event: Done | Refused | Notice | Message) -> None:
        if isinstance(event, Done):
            self.answers += 1
            self.answered()
        elif isinstance(event, Message):
            self.delivered(int(name_of(event.body).removeprefix(b"news ")))
        elif event != Notice("connection.blocked"):
            self.run.world.note("-", "refused", str(self), event.code)
            self.connection.drop()

    def login_name(self) -> str:
        """That of its new connection."""
        return self.name

    def act(self) -> None:
        """It is time to do something, and it is connected."""

    def answered(self) -> None:
        """The node has accepted one more request."""

    def delivered(self, number: int) -> None:
        """The node has written a message to its socket."""


class Publisher(Client):
    """It numbers its messages, and waits for the confirms of each burst.

    Attributes:
        confirmed_ms: by number, when each message was confirmed.
        confirms_max: it rests when it has so many.
        burst: how many messages it sends at once.
    """

    def __init__(self, run: Run, rng: random.Random, dialect: Dialect, confirms_max: int) -> None:
        super().__init__(run, rng, "publisher", dialect)
        self.confirms_max, self.burst = confirms_max, BURST
        self._unconfirmed = range(0)
        self.confirmed_ms: dict[int, int] = {}
        self.last_number = self._awaited = 0

    @property
    def is_done(self) -> bool:
        return len(self.confirmed_ms) >= self.confirms_max and not (self.is_connected and self._awaited)

    @override
    def login_name(self) -> str:
        """A new driver begins its packet ids anew, which an old MQTT session would take for repeats at QoS 2."""
        return f"{self.name}{self.connection.conn}"

    @override
    def act(self) -> None:
        if self.answers and not self._awaited and not self.is_done:
            self._unconfirmed = range(self.last_number + 1, self.last_number + 1 + self.burst)
            self._awaited, self.last_number = self.burst, self._unconfirmed[-1]
            for number in self._unconfirmed:
                body = (b"news %d" % number).ljust(BODY_BYTES, b".")
                self.connection.driver.publish(Message(TOPIC, body), is_confirmed=True)

    @override
    def answered(self) -> None:
        self._awaited = 0 if self.answers == 1 else self._awaited - 1
        if self.answers > 1 and not self._awaited:
            self.confirmed_ms |= dict.fromkeys(self._unconfirmed, self.run.world.now_ms)


class Subscriber(Client):
    """It subscribes on each connection, and then follows its habit.

    Attributes:
        deliveries: of all its connections, each with its time and its number.
        subscribed_ms: when the subscription of its present connection was accepted.
    """

    def __init__(self, run: Run, rng: random.Random, name: str, role: Role) -> None:
        super().__init__(run, rng, name, role.dialect)
        self.habit, self._acks_automatically = role.habit, role.acks_automatically
        self.deliveries: list[tuple[int, int]] = []
        self.subscribed_ms = 0
        self._has_unsettled = self._is_reformed = False

    @override
    def __str__(self) -> str:
        return f"{self.name} ({self.dialect}, {self.habit.value})"

    @property
    def is_subscribed(self) -> bool:
        return self.is_connected and self.answers > 1

    @property
    def numbers(self) -> set[int]:
        return {number for _, number in self.deliveries}

    def reform(self) -> None:
        """From now on it reads, and acks."""
        self._is_reformed = True
        if self.is_connected:
            self.connection.set_stalled(is_stalled=False)

    @override
    def answered(self) -> None:
        if self.answers == 1:
            self._has_unsettled = False
            self.connection.driver.acks_automatically = self._acks_automatically
            self.connection.driver.subscribe(TOPIC)
        else:
            self.subscribed_ms = self.run.world.now_ms

    @override
    def delivered(self, number: int) -> None:
        self.deliveries.append((self.run.world.now_ms, number))
        self._has_unsettled = not self._acks_automatically

    @override
    def act(self) -> None:
        if not self.is_subscribed:
            return
        driver, habit = self.connection.driver, Habit.ACKS if self._is_reformed else self.habit
        if self._has_unsettled and habit is not Habit.NEVER_ACKS and not self.connection.is_stalled:
            self._has_unsettled = False
            {Habit.REJECTS: driver.reject, Habit.REQUEUES: driver.give_back}.get(habit, driver.ack)()
        if habit is Habit.STALLS and not self.connection.is_stalled:
            self.connection.set_stalled(is_stalled=True)
