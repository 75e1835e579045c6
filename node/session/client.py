"""One client connection, whatever protocol the client speaks.

The frontend, the bounds and the way of messages know clients only by the classes in this module. `AmqpSession` is the
subclass for AMQP 0-9-1. Another protocol needs a protocol core and such a subclass.
"""

from abc import ABC, abstractmethod
from typing import TYPE_CHECKING, Any, Literal, Protocol

from node.limits import NEVER_MS
from node.session.flow_control.output_budget import AHEAD_BYTES_MAX
from node.session.ports import NO_SOCKET

if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.errors import AmqpError
    from node.session.context import SessionContext
    from node.session.delivery.consumer import ClientConsumer
    from node.session.flow_control.consumer_lag import Streak
    from node.session.flow_control.publish_rate_limit import Throttle
    from node.session.token_scopes import Grant, Identity


Row = dict[str, Any]
"""What people are shown of a thing: values that JSON can say, by the names of RabbitMQ's management API."""
Kind = Literal["connections", "channels", "consumers"]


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


class ClientSession(ABC):
    """The broker's side of one connection.

    Args:
        context: what all connections of the node share.
        conn: the shell's number for the socket.
        peer: address of the client, for the log.
        is_loopback: True: the client is on this host.

    Attributes:
        id: the id of this session in the groups. It owns the exclusive queues of the client.
        local: the node's end of its socket.
        grant: what the token of the client allows; None: it has none, and the metadata say what its user may do.
        ended: True: all further events of the client are ignored.
        submitted_bytes: all bytes that the client has ever handed in.
        pending_bytes: bytes that the client has handed in, and that the groups have not applied yet.
        transaction_bytes: bytes that its transactions keep.
        partial_bytes: bytes that the client may take in `InputBudget` for a message that it has begun to send.
        received_bytes: bytes that the client has sent since `InputBudget` last looked.
        unread_bytes: bytes that were sent to the client, and that it has not read yet.
        read_ms: when the client last read some of them.
        budget_bytes: how many more bytes of deliveries may be made for the client in this turn.
        writable: True: the client reads fast enough to be sent more.
        stalled: consumers with deliveries that are not written yet.
        traffic: the counters of the messages of its vhost.
        throttle: how fast it may publish; None: as fast as it can.
        rests: number of rests that its socket is not read for; see `BackPressure.pause_for_a_while`.
        slowed_until_ms: until when operators are shown that the client goes at the pace of consumers.
        streak: its last messages without confirms; None: the client has done something else since.
        connected_ms: when its socket was accepted.
        may_own: True: the client has asked for an exclusive queue, or counts for a limit of connections.
    """

    __slots__ = (
        "_asked_bytes",
        "budget_bytes",
        "conn",
        "connected_ms",
        "context",
        "core",
        "ended",
        "grant",
        "id",
        "is_loopback",
        "local",
        "may_own",
        "node",
        "partial_bytes",
        "peer",
        "pending_bytes",
        "plans",
        "read_ms",
        "received_bytes",
        "requests",
        "rests",
        "slowed_until_ms",
        "stalled",
        "streak",
        "submitted_bytes",
        "throttle",
        "timer_due_ms",
        "traffic",
        "transaction_bytes",
        "unread_bytes",
        "user",
        "vhost",
        "writable",
    )  # fmt: skip

    def __init__(
        self,
        context: "SessionContext",
        conn: int,
        *,
        peer: str,
        is_loopback: bool,
        core: ProtocolCore,
    ) -> None:
        self.context = context
        self.node = context.node
        self.requests = context.requests
        self.conn = conn
        self.core = core
        self.peer = peer
        self.local = NO_SOCKET
        self.is_loopback = is_loopback
        self.id = context.node.next_id()
        self.user = ""
        self.vhost = ""
        self.grant: Grant | None = None
        self.plans = context.plans_of(self)
        self.traffic = context.counters.vhost("")
        self.connected_ms = context.node.now_ms()
        self.ended = False
        self.timer_due_ms = NEVER_MS
        self.may_own = False
        self.throttle: Throttle | None = None
        self.rests = self.slowed_until_ms = 0
        self.streak: Streak | None = None
        self.submitted_bytes = self.pending_bytes = self.transaction_bytes = 0
        self.partial_bytes = self.received_bytes = 0
        self.unread_bytes = self.read_ms = 0
        self._asked_bytes = 0  # bytes of answers that were sent while the client was not `writable`
        self.budget_bytes = context.options.output_bytes_max
        self.writable = True
        self.stalled: dict[int, ClientConsumer] = {}

    @property
    def is_internal(self) -> bool:
        """The client is this node itself, on behalf of somebody who uses the HTTP API. No socket has the port 0."""
        return self.peer.endswith(":0")

    # What the subclass of a protocol does

    @abstractmethod
    def receive(self, data: bytes) -> None:
        """Handle bytes from the client. With b"", go on with bytes that came while the core waited for an answer."""

    @abstractmethod
    def on_timer(self, now_ms: int) -> None:
        """Look at the clock: a heartbeat may be due, or something may have taken too long."""

    @abstractmethod
    def login_result(self, answer: "Identity | str") -> None:
        """Go on after the shell has checked the password. Args: answer: see `Frontend.login_result`."""

    @abstractmethod
    def enter(self, vhost: str) -> None:
        """Let the client into a vhost, or close the connection. The metadata of this node is current now."""

    @abstractmethod
    def counted(self, vhost: str, refusal: object) -> None:
        """The client counts for the limits of the vhost, or it is one too many: `refusal` is an AmqpError then."""

    @abstractmethod
    def notify_blocked(self, reason: str | None) -> bool:
        """Tell the client why its socket is not read, or (None) that this is over. False: the client cannot be told."""

    @abstractmethod
    def fail(self, error: "AmqpError") -> None:
        """Close the connection with an error, and give up all that is unfinished."""

    @abstractmethod
    def lose(self) -> None:
        """The client has gone. Do what it asked for before, answer nothing, and free everything."""

    @property
    @abstractmethod
    def consumes(self) -> bool:
        """Whether the client takes messages from queues."""

    @abstractmethod
    def is_known_to(self, group: int) -> bool:
        """Whether the group holds something for this client."""

    @abstractmethod
    def rows(self, kind: Kind) -> "Iterable[Row]":
        """What people are shown: one row for the connection, or one for each of its channels or consumers."""

    # Bounds

    def charge(self, size_bytes: int) -> None:
        """Count `size_bytes` that the client has handed in."""
        self.context.pressure.charge(self, size_bytes)

    def release(self, size_bytes: int) -> None:
        """Count `size_bytes` no longer: the groups have applied them, or they were given up."""
        self.context.pressure.release(self, size_bytes)

    def charge_transaction(self, size_bytes: int) -> bool:
        """Count `size_bytes` that a transaction keeps until its commit. False: the transactions keep too much."""
        return self.context.pressure.charge_transaction(self, size_bytes)

    def release_transaction(self, size_bytes: int) -> None:
        """Count `size_bytes` no longer: the transaction has ended."""
        self.context.pressure.release_transaction(self, size_bytes)

    def touch(self) -> None:
        """Note that there may be output for the client."""
        self.context.dirty[self.conn] = self

    def sent_unread(self, chunks: list[bytes]) -> None:
        """Note that `chunks` go to a client that has too much to read already.

        These are answers and returned messages. They count as bytes that the client has handed in. So if a client asks
        for more and more and reads nothing, its socket is not read.
        """
        if not self.ended:
            size_bytes = sum([len(chunk) for chunk in chunks])
            self._asked_bytes += size_bytes
            self.charge(size_bytes)

    def set_unread(self, size_bytes: int) -> None:
        """Note that `size_bytes` of the output are sent and not yet read by the client."""
        self.context.output_budget.set(self, size_bytes, self.node.now_ms())
        self.writable = size_bytes <= AHEAD_BYTES_MAX
        if self.writable and self._asked_bytes:
            asked_bytes, self._asked_bytes = self._asked_bytes, 0
            self.release(asked_bytes)

    def end(self) -> None:
        """End the session: ignore further events, and free its share of all bounds."""
        if not self.ended and self.vhost:
            self.context.counters.churn.connection_closed += 1
        self.ended = True
        self.context.evict_plans(self)
        self.stalled.clear()
        self.set_unread(0)
        self.context.pressure.remove(self)
        self.context.throttles.remove(self)
        self.context.input_budget.remove(self)
        self.context.output_budget.remove(self)
        self.context.metadata_sync.cancel(self)
