"""What clients and operators have asked for, noted on their side. Nothing here comes from the broker's state.

Clients of AMQP 0-9-1 are recorded by `RecordingClient`. Other clients and the operators call `Requests` themselves.
A message is known by its body.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, NamedTuple

from node.message.field_types import Table
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods
from tests.amqp_client import PERSISTENT, ClientEvent, Received, Replied
from tests.sim.checks.prefetch import PrefetchClient
from tests.sim.sockets import SimSocket


class Request(Enum):
    ACK = auto()
    NO_ACK = auto()  # a consumer sends none, or a subscription has QoS 0
    REJECT = auto()  # without requeue
    PURGE = auto()
    DELETE = auto()  # the queue, or whatever it ends with
    REMOVE = auto()
    MOVE = auto()
    TRUNCATE = auto()
    HAND_OVER = auto()  # a shared subscription has QoS 2


class Moment(NamedTuple):
    """The true time, and that of each group's log."""

    true_ms: int
    times_ms: dict[int, int]


def name_of(body: bytes) -> bytes:
    """A body without its padding."""
    return body.rstrip(b".")


class Requests:
    """A request counts from when it is sent, because it may take effect although it is never answered.

    Attributes:
        owners: the connections that have declared each exclusive queue.
        expirations_ms: by the name of a message, the time to live that its publisher has given it.
        at_most_once: the names of the messages that were published at QoS 0.
        replaced: the names of the retained messages whose topic was given another value.
        declared: by queue, when the last declaration was sent that has succeeded.
    """

    def __init__(self) -> None:
        self.owners: defaultdict[str, list[SimSocket]] = defaultdict(list)
        self.expirations_ms: dict[bytes, int] = {}
        self.at_most_once: set[bytes] = set()
        self.replaced: set[bytes] = set()
        self.declared: dict[str, Moment] = {}
        self._made: set[tuple[Request, str, bytes | None]] = set()
        self._prefixes: set[tuple[Request, str]] = set()
        self._arguments: defaultdict[tuple[str, str], list[Any]] = defaultdict(list)

    def make(self, request: Request, queue: str, body: bytes | None = None) -> None:
        """Without a body, it is for any message of the queue."""
        self._made.add((request, queue, body and name_of(body)))

    def narrow(self, request: Request, queue: str, bodies: Iterable[bytes]) -> None:
        """One that was for any message of the queue now holds only for these."""
        self._made.remove((request, queue, None))
        for body in bodies:
            self.make(request, queue, body)

    def make_for_all(self, request: Request, prefix: str) -> None:
        """For the queues that the broker names itself."""
        self._prefixes.add((request, prefix))

    def has(self, request: Request, queue: str, name: bytes) -> bool:
        if (request, queue, name) in self._made or (request, queue, None) in self._made:
            return True
        return any(made is request and queue.startswith(prefix) for made, prefix in self._prefixes)

    def configure(self, queue: str, arguments: Table) -> None:
        """By a declaration, a change or a policy. None takes an argument away. `vhost/` stands for all its queues."""
        for argument, value in arguments.items():
            if value not in self._arguments[queue, argument]:
                self._arguments[queue, argument].append(value)

    def values(self, queue: str, argument: str) -> list[Any]:
        """All that it was ever given."""
        given = self._arguments.get((queue, argument)) or self._arguments.get(
            (queue[: queue.find("/") + 1], argument), ()
        )
        return [value for value in given if value is not None]

    def was_taken_away(self, queue: str, argument: str) -> bool:
        return None in self._arguments.get((queue, argument), ())


@dataclass(slots=True)
class _Channel:
    queues: dict[str, str] = field(default_factory=dict)  # by consumer tag
    unnamed: deque[str] = field(default_factory=deque)  # the queues of consumers that await their tags
    asked: str = ""  # the queue of the last basic.get
    held: dict[int, tuple[str, bytes]] = field(default_factory=dict)  # by delivery tag: queue and body
    declarations: deque[Moment] = field(default_factory=deque)  # that await their answers


class RecordingClient(PrefetchClient):
    """Notes each method by which a message may leave a queue."""

    def __init__(self, requests: Requests, now: Callable[[], Moment], socket: SimSocket) -> None:
        super().__init__(socket)
        self._requests, self._now, self._socket = requests, now, socket
        self._channels: defaultdict[int, _Channel] = defaultdict(_Channel)

    def send(self, channel: int, method: methods.Method) -> None:
        super().send(channel, method)
        requests, state = self._requests, self._channels[channel]
        match method:
            case methods.ChannelOpen():
                del self._channels[channel]
            case methods.QueueDeclare():
                self._declare(state, method)
            case methods.QueueDelete():
                requests.make(Request.DELETE, method.queue)
            case methods.QueuePurge():
                requests.make(Request.PURGE, method.queue)
            case methods.BasicConsume() | methods.BasicGet():
                self._consume(state, method)
            case methods.BasicAck():
                self._settle(state, method.delivery_tag, Request.ACK, is_multiple=method.multiple)
            case methods.BasicNack() | methods.BasicReject():
                request = None if method.requeue else Request.REJECT
                self._settle(
                    state, method.delivery_tag, request, is_multiple=getattr(method, "multiple", False)
                )

    def _declare(self, state: _Channel, method: methods.QueueDeclare) -> None:
        if not method.no_wait:
            state.declarations.append(self._now())
        if method.passive:
            return
        self._requests.configure(method.queue, method.arguments)
        if method.auto_delete:
            self._requests.make(Request.DELETE, method.queue)
        if method.exclusive:
            self._requests.owners[method.queue].append(self._socket)

    def _consume(self, state: _Channel, method: methods.BasicConsume | methods.BasicGet) -> None:
        if method.no_ack:
            self._requests.make(Request.NO_ACK, method.queue)
        if isinstance(method, methods.BasicGet):
            state.asked = method.queue
        elif method.consumer_tag:
            state.queues[method.consumer_tag] = method.queue
        else:
            state.unnamed.append(method.queue)

    def _settle(self, state: _Channel, last: int, request: Request | None, *, is_multiple: bool) -> None:
        for tag in [tag for tag in state.held if tag <= last] if is_multiple else [last]:
            delivery = state.held.pop(tag, None)
            if delivery is not None and request is not None:
                self._requests.make(request, *delivery)

    def publish(
        self,
        channel: int,
        exchange: str,
        routing_key: str,
        body: bytes,
        properties: bytes | BasicProperties = PERSISTENT,
        *,
        mandatory: bool = False,
    ) -> int:
        if isinstance(properties, BasicProperties) and properties.expiration is not None:
            self._requests.expirations_ms[name_of(body)] = int(properties.expiration)
        return super().publish(channel, exchange, routing_key, body, properties, mandatory=mandatory)

    def receive_data(self, data: bytes) -> list[ClientEvent]:
        events = super().receive_data(data)
        for event in events:
            self._note(event)
        return events

    def _note(self, event: ClientEvent) -> None:
        match event:
            case Received(channel, methods.BasicDeliver(consumer_tag=consumer, delivery_tag=tag)):
                state = self._channels[channel]
                state.held[tag] = (state.queues[consumer], event.body)
            case Received(channel, methods.BasicGetOk(delivery_tag=tag)):
                state = self._channels[channel]
                state.held[tag] = (state.asked, event.body)
            case Replied(channel, methods.BasicConsumeOk(consumer_tag=consumer)):
                state = self._channels[channel]
                if consumer not in state.queues:
                    state.queues[consumer] = state.unnamed.popleft()
            case Replied(channel, methods.QueueDeclareOk(queue=queue)):
                self._requests.declared[queue] = self._channels[channel].declarations.popleft()
