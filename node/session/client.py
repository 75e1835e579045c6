"""One client connection, whatever protocol the client speaks.

The frontend, the bounds and the way of messages know clients only by the classes in this module. `AmqpSession` is the
subclass for AMQP 0-9-1. Another protocol needs a protocol core and such a subclass.
"""

from abc import abstractmethod
from typing import TYPE_CHECKING, Any, Literal

from node.limits import NEVER_MS
from node.session.connection import ClientConnection, ProtocolCore
from node.session.flow_control.output_budget import AHEAD_BYTES_MAX
from node.session.ports import NO_SOCKET

if TYPE_CHECKING:
    from collections.abc import Iterable

    from node.session.context import SessionContext
    from node.session.token_scopes import Grant, Identity


Row = dict[str, Any]
"""What people are shown of a thing: values that JSON can say, by the names of RabbitMQ's management API."""
Kind = Literal["connections", "channels", "consumers"]


class ClientSession(ClientConnection):
    """The broker's side of one connection.

    Args:
        is_loopback: the client is on this host.

    Attributes:
        local: the node's end of its socket.
        grant: what the token of the client allows; None: it has none, and the metadata has its permissions.
        traffic: the message counters of its vhost.
        connected_ms: when its socket was accepted.
        may_own: the client has declared an exclusive queue, or counts for a connection limit.
    """

    __slots__ = (
        "_asked_bytes", "connected_ms", "context", "grant", "is_loopback", "local", "may_own", "plans", "requests",
        "timer_due_ms", "traffic",
    )  # fmt: skip

    def __init__(
        self, context: "SessionContext", conn: int, *, peer: str, is_loopback: bool, core: ProtocolCore
    ) -> None:
        super().__init__(context.node, conn, peer, core, context.options.output_bytes_max)
        self.context = context
        self.requests = context.requests
        self.local = NO_SOCKET
        self.is_loopback = is_loopback
        self.grant: Grant | None = None
        self.plans = context.plans_of(self, None)
        self.traffic = context.counters.vhost("")
        self.connected_ms = context.node.now_ms()
        self.timer_due_ms = NEVER_MS
        self.may_own = False
        self._asked_bytes = 0  # bytes of answers that were sent while the client was not `writable`

    # What the subclass of a protocol does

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
    def lose(self) -> None:
        """The client has gone. Do what it asked for before, answer nothing, and free everything."""

    @abstractmethod
    def is_known_to(self, group: int) -> bool:
        """Whether the group holds something for this client."""

    @abstractmethod
    def rows(self, kind: Kind) -> "Iterable[Row]":
        """What people are shown: one row for the connection, or one for each of its channels or consumers."""

    def reset_plans(self) -> None:
        """Call this when the vhost, the user or the token has changed."""
        self.plans = self.context.plans_of(self, self.grant)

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
