"""What the suite needs of a protocol: a translation between a few neutral requests and bytes. It does no IO."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple


class Login(NamedTuple):
    """`name` is what the client calls itself. It is in the name of whatever the protocol declares for the client."""

    user: str
    password: str
    vhost: str
    name: str


class Done(NamedTuple):
    """The node has accepted one request: the login, a subscription or a message."""


class Refused(NamedTuple):
    """The node refuses a request, or ends the connection. `code` is how the protocol says so."""

    code: str


class Notice(NamedTuple):
    """The node tells the client something, and refuses nothing."""

    code: str


class Message(NamedTuple):
    topic: str
    body: bytes
    headers: Mapping[str, str] = {}


Event = Done | Refused | Notice | Message


class Driver(ABC):
    """The client's side of one connection.

    A topic is a routing key of `amq.topic`. Text may hold any bytes, as surrogate escapes, and is sent as it is.

    Attributes:
        acks_automatically: its next subscriptions need no acks.
    """

    acks_automatically = False

    @abstractmethod
    def connect(self, login: Login) -> None: ...

    @abstractmethod
    def publish(self, message: Message, *, is_confirmed: bool) -> None:
        """Without `is_confirmed`, the node owes no answer."""

    def publish_result(self, message: Message) -> None:
        """Publish without a confirm, on the channel of its subscriptions."""
        self.publish(message, is_confirmed=False)

    @abstractmethod
    def subscribe(self, topic: str) -> None:
        """Messages must be acknowledged, and as many may be in flight as the protocol allows."""

    @abstractmethod
    def ack(self) -> None:
        """Acknowledge all messages so far."""

    def ack_every_second(self) -> None:
        """Of all messages so far, none of which is settled. Only for a dialect that `has_transactions`."""
        raise NotImplementedError

    def give_back(self) -> None:
        """Return all messages so far, without calling them failed. Only for a dialect that `has_transactions`."""
        raise NotImplementedError

    def reject(self) -> None:
        """Reject all messages so far, without a requeue. Only for a dialect that `has_transactions`."""
        raise NotImplementedError

    def begin(self) -> None:
        """Begin a transaction, which takes the unconfirmed messages. Only for a dialect that `has_transactions`."""
        raise NotImplementedError

    def forward(self, message: Message) -> None:
        """Publish a message and acknowledge all messages so far, both in the transaction."""
        raise NotImplementedError

    def commit(self) -> None:
        raise NotImplementedError

    @abstractmethod
    def receive(self, data: bytes) -> Iterator[Event]:
        """Decode the node's bytes. Assert that the strictest client of the protocol would take them."""

    @abstractmethod
    def data_to_send(self) -> bytes:
        """All bytes for the node since the last call."""


class Dialect(NamedTuple):
    """One way to speak a protocol.

    Args:
        protocol: its key in the node's table of protocols.
        column: its heading in the table of guarantees.
        variant: tells it from the others of its column.
        is_long: its tests have the mark `long`. Each column has one dialect without it.
        needs_credit: a client may publish only after the node has allowed it.
        has_topics: False: the protocol knows no exchanges and no acks. A topic is then the name of a stream, which its
            driver creates.
    """

    protocol: str
    column: str
    new_driver: Callable[[], Driver]
    variant: str = ""
    is_long: bool = False
    needs_credit: bool = False
    has_topics: bool = True
    has_transactions: bool = False
    has_automatic_acks: bool = True

    def __str__(self) -> str:
        return f"{self.column} {self.variant}".strip().replace(" ", "-")
