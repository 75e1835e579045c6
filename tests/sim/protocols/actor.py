"""What the actors of any protocol share: a connection that is made again, and their entries in the history."""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any

from tests.sim.checks.history import Message
from tests.sim.checks.requests import Request
from tests.sim.clients.actors import BODY_BYTES, BURST_MAX, UNCONFIRMED_MAX
from tests.sim.run import Run
from tests.sim.sockets import SimSocket

DROP_RATIO = 0.01


class ActorSocket(SimSocket):
    def __init__(self, actor: ProtocolActor, node: int) -> None:
        self._actor = actor
        super().__init__(actor.run.cluster, node, None)

    def session_type(self, core: Any) -> Callable[..., Any]:
        return self._actor.sessions

    def received(self, data: bytes) -> None:
        self._actor.receive(data)
        self.send(self._actor.data_to_send())


class ProtocolActor(ABC):
    """It acts every few virtual milliseconds, and at once on what the server says.

    With a `node`, it uses no other and never drops its connection, which would hide that it is stuck.
    """

    sessions: Callable[..., Any]

    def __init__(self, run: Run, queue: str = "", *, node: int = 0) -> None:
        self.run, self.rng, self.queue, self.node = run, run.rng, queue, node
        self.socket: ActorSocket | None = None
        self.number = 0  # of its present consumer
        self.unconfirmed: dict[int, Message] = {}
        self._last: Message = (0, 0)
        self._is_stopped = False
        run.world.after(self.rng.randint(0, 50), self._act)

    @abstractmethod
    def begin(self) -> None:
        """It has a new socket."""

    @abstractmethod
    def act(self) -> None: ...

    @abstractmethod
    def receive(self, data: bytes) -> None: ...

    @abstractmethod
    def data_to_send(self) -> bytes: ...

    def stop(self) -> None:
        self._is_stopped = True
        if self.socket is not None:
            self.socket.drop()

    def _act(self) -> None:
        if self._is_stopped:
            return
        self.run.world.after(self.rng.randint(1, 2 * self.run.limits.actor_ms), self._act)
        if self.socket is None or not self.socket.is_open:
            if not (running := [each for each in self.run.cluster.running() if self.node in (0, each)]):
                return
            self.socket = ActorSocket(self, self.rng.choice(running))
            self.run.world.note(
                f"n{self.socket.node}", "connect", type(self).__name__, self.queue, self.socket.conn
            )
            self.unconfirmed, self._last = {}, (self.run.history.new_channel(), 0)
            self.begin()
        elif self.rng.random() < DROP_RATIO and not self.node:
            self.socket.drop()
        else:
            self.act()
        self.socket.send(self.data_to_send())

    def publish_some(self, send: Callable[[str, str, bytes], int]) -> None:
        """`send` gets an exchange, a routing key and a body, and returns the number that its confirm will have."""
        for _ in range(self.rng.choice((1, 2, BURST_MAX)) if len(self.unconfirmed) < UNCONFIRMED_MAX else 0):
            exchange, key, queues = self.rng.choice(self.run.routes)
            self._last = (self._last[0], self._last[1] + 1)
            body = self.run.history.publish(self._last, queues, self.rng.choice(BODY_BYTES))
            self.unconfirmed[send(exchange, key, body)] = self._last

    def confirmed(self, number: int) -> None:
        self.run.history.confirm(self.unconfirmed.pop(number))
        self.count("confirms")

    def delivered(self, body: bytes, *, redelivered: bool) -> Message:
        self.count("deliveries")
        is_current = self.run.is_current(self.socket, self.run.groups[self.queue])
        return self.run.history.deliver(
            self.number, self.queue, body, redelivered=redelivered, is_current=is_current
        )

    def settled(self, message: Message, request: Request) -> None:
        """It has sent an ack, or a reject without requeue."""
        self.run.history.acked[self.queue, message] = None
        self.run.cluster.requests.make(request, self.queue, self.run.history.form % message)

    def count(self, what: str) -> None:
        self.run.changes[f"{self.__module__.rpartition('.')[2]} {what}"] += 1
