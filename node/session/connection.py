"""A client connection as flow control, deliveries and pending requests see it: who it is, and what it has in flight.

`ClientSession` adds the `SessionContext`, which holds those parts. So they can depend on this class, and not on it.
"""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from node.errors import AmqpError
    from node.rate_limit import TokenBucket
    from node.session.flow_control.streak import Streak
    from node.session.ports import NodePort


class ProtocolCore(Protocol):
    """The code that turns the bytes of a connection into events, and answers into bytes. It does no IO.

    Attributes:
        reading_paused: True: the node does not read the socket. So the core must not close a silent connection.
    """

    reading_paused: bool

    @property
    def partial_bytes(self) -> int:
        """Bytes of the message that the client has begun to send: its whole length, until the message is complete."""

    @property
    def closing(self) -> bool:
        """True: close the socket when all output is sent."""

    @property
    def client_closes_first(self) -> bool:
        """True: the client has asked for the end, and should be the one who closes the socket."""

    def data_to_send(self) -> list[bytes]:
        """Return all output since the last call, in order."""


class Flushable(Protocol):
    """A consumer with deliveries that are not written yet."""

    def flush(self) -> bool: ...


class Throttle:
    """How fast one client may publish.

    Attributes:
        rates: of its user and its vhost, as far as they have a limit.
        rest: bytes that came from the client and are not handled yet.
        count: messages that it has published since it last waited.
        waits: True: its socket is not read, because it was too fast.
    """

    __slots__ = ("count", "rates", "rest", "waits")

    def __init__(self) -> None:
        self.rates: tuple[TokenBucket, ...] = ()
        self.rest = b""
        self.count = 0
        self.waits = False

    def spend(self, count: int, now_ms: int) -> None:
        """Count messages that the client has published."""
        self.count += count
        for rate in self.rates:
            rate.take(count, now_ms)

    def is_over(self, now_ms: int) -> bool:
        """Whether the client has published, and must not go on yet."""
        return self.count > 0 and not all(rate.has_refilled(0, now_ms) for rate in self.rates)


class ClientConnection(ABC):
    """Identity and flow-control state of one connection.

    Args:
        conn: the shell's number for the socket.
        peer: address of the client, for the log.
        budget_bytes: how many more bytes of deliveries may be built for the client in this turn.

    Attributes:
        id: the id of this session in the groups. It owns the exclusive queues of the client.
        ended: all further events of the client are ignored.
        submitted_bytes: all bytes that the client has ever submitted.
        pending_bytes: those of them that the groups have not applied yet.
        transaction_bytes: bytes in its open transactions.
        partial_bytes: bytes reserved in `InputBudget` for a message that it has begun to send.
        received_bytes: bytes that it has sent since the last check of `InputBudget`.
        unread_bytes: bytes that were sent to it, and that it has not read yet.
        read_ms: when it last read some of them.
        writable: it reads fast enough to be sent more.
        stalled: its consumers that wait for the socket, by id.
        throttle: its publish rate limit; None: it has none.
        rests: number of open `BackPressure.pause_for_a_while` calls.
        slowed_until_ms: until when the API shows the state `flow`.
        streak: its last messages without confirms; None: the client has done something else since.
    """

    __slots__ = (
        "budget_bytes", "conn", "core", "ended", "id", "node", "partial_bytes", "peer", "pending_bytes", "read_ms",
        "received_bytes", "rests", "slowed_until_ms", "stalled", "streak", "submitted_bytes", "throttle",
        "transaction_bytes", "unread_bytes", "user", "vhost", "writable",
    )  # fmt: skip

    def __init__(self, node: "NodePort", conn: int, peer: str, core: ProtocolCore, budget_bytes: int) -> None:
        self.node = node
        self.conn = conn
        self.peer = peer
        self.core = core
        self.id = node.next_id()
        self.user = self.vhost = ""
        self.ended = False
        self.submitted_bytes = self.pending_bytes = self.transaction_bytes = 0
        self.partial_bytes = self.received_bytes = 0
        self.unread_bytes = self.read_ms = 0
        self.budget_bytes = budget_bytes
        self.writable = True
        self.stalled: dict[int, Flushable] = {}
        self.throttle: Throttle | None = None
        self.rests = self.slowed_until_ms = 0
        self.streak: Streak | None = None

    @property
    def is_internal(self) -> bool:
        """The client is this node itself, on behalf of somebody who uses the HTTP API. No socket has the port 0."""
        return self.peer.endswith(":0")

    @abstractmethod
    def receive(self, data: bytes) -> None:
        """Handle bytes from the client. With b"", go on with bytes that came while the core waited for an answer."""

    @abstractmethod
    def notify_blocked(self, reason: str | None) -> bool:
        """Tell the client why its socket is not read, or (None) that this is over. False: the client cannot be told."""

    @abstractmethod
    def fail(self, error: "AmqpError") -> None:
        """Close the connection with an error, and give up all that is unfinished."""

    @property
    @abstractmethod
    def consumes(self) -> bool:
        """Whether the client takes messages from queues."""
