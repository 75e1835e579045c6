"""Back-pressure: slows down publishers whose messages the groups have not applied yet.

The bytes that wait are bounded for each connection and for the node. The node stops reading a connection that is over
its bound. TCP then slows down this client and nobody else. While all connections together are over the node's bound,
the node stops reading each one that goes on publishing. It reads on when less than half of the bound waits, so that a
socket is not switched for every run.

What transactions keep is bounded in the same way, but a transaction over the bound ends with an error.

While any node is short of disk or memory, this one tells so to each client that publishes, and does not read
this client until the shortage is over. Consumers that do not publish notice nothing. A vhost that stores as many bytes
as it may is short of room in the same way, for its own clients only.
"""

from typing import TYPE_CHECKING

from node.session.ports import Output, PauseReading, ResumeReading

if TYPE_CHECKING:
    from collections.abc import Callable, Container, Mapping

    from node.session.connection import ClientConnection


class BackPressure:
    """Counts the bytes that clients have handed in and that are not applied yet.

    Args:
        connection_bytes_max: the bound of one connection.
        node_bytes_max: the bound of all connections together.
        connected: the connections whose sockets are open.
        outputs: gets PauseReading and ResumeReading.
    """

    __slots__ = (
        "_connected",
        "_connection_bytes_max",
        "_full",
        "_is_short",
        "_node_bytes_max",
        "_outputs",
        "_told",
        "_vhosts",
        "awaiting_budget",
        "is_low_on_memory",
        "paused",
        "pending_bytes",
        "shortage",
        "transaction_bytes",
    )  # fmt: skip

    def __init__(
        self,
        connection_bytes_max: int,
        node_bytes_max: int,
        connected: "Container[int]",
        outputs: list[Output],
    ) -> None:
        self._connection_bytes_max = connection_bytes_max
        self._node_bytes_max = node_bytes_max
        self._connected = connected
        self._outputs = outputs
        self.awaiting_budget: dict[int, ClientConnection] = {}  # `InputBudget.waiting`
        self._full = False
        self._told: dict[int, ClientConnection] = {}  # clients that were told of the shortage
        self.shortage: str | None = None
        self.is_low_on_memory = (
            False  # this node or another one is; every node stores all queues and bindings
        )
        self._vhosts: Mapping[str, int] = {}  # those that store as many bytes as they may
        self._is_short = False  # the node or a vhost is
        self.pending_bytes = 0
        self.transaction_bytes = 0
        self.paused: dict[int, ClientConnection] = {}

    def charge(self, session: "ClientConnection", size_bytes: int) -> None:
        """Count `size_bytes` that a client has handed in."""
        session.submitted_bytes += size_bytes
        session.pending_bytes += size_bytes
        self.pending_bytes += size_bytes
        if self.pending_bytes > self._node_bytes_max:
            self._full = True
        over = self._full or session.pending_bytes > self._connection_bytes_max
        if self._is_short and (reason := self._short_of(session)):
            over = True
            self.notify(session, reason)
        if over:
            self.stop(session)

    def release(self, session: "ClientConnection", size_bytes: int) -> None:
        """Count `size_bytes` of a client no longer: they are applied, or were given up."""
        session.pending_bytes -= size_bytes
        self.pending_bytes -= size_bytes
        if self._full and self.pending_bytes * 2 < self._node_bytes_max:
            self._full = False
            for paused in list(self.paused.values()):
                self.resume(paused)
        elif self.paused:
            self.resume(session)

    def charge_transaction(self, session: "ClientConnection", size_bytes: int) -> bool:
        """Count bytes that wait for a commit. False: the transactions of this connection keep too much.

        The node goes on reading the socket. If it stopped, it would never read the commit.
        """
        is_room = (
            session.transaction_bytes <= self._connection_bytes_max
            and self.transaction_bytes <= self._node_bytes_max
        )
        session.transaction_bytes += size_bytes
        self.transaction_bytes += size_bytes
        return is_room

    def release_transaction(self, session: "ClientConnection", size_bytes: int) -> None:
        """Count bytes no longer that have waited for a commit."""
        session.transaction_bytes -= size_bytes
        self.transaction_bytes -= size_bytes

    def set_shortage(self, reason: str | None) -> None:
        """Note that the node is short of something. None: the shortage is over."""
        if reason == self.shortage:
            return
        self.shortage = reason
        self._look_again()

    def set_full(self, vhosts: "Mapping[str, int]") -> None:
        """Note which vhosts store as many bytes as they may, and how many that are."""
        if vhosts != self._vhosts:
            self._vhosts = vhosts
            self._look_again()

    def _look_again(self) -> None:
        """Go on with the clients whose shortage is over."""
        self._is_short = self.shortage is not None or bool(self._vhosts)
        for session in list(self._told.values()):
            if not self._short_of(session):
                del self._told[session.conn]
                session.notify_blocked(None)
        for session in list(self.paused.values()):
            self.resume(session)

    def _short_of(self, session: "ClientConnection") -> str:
        """What the node lacks for messages of this client. "": nothing."""
        if self.shortage is not None:
            return self.shortage
        limit = None if session.is_internal else self._vhosts.get(session.vhost)
        return "" if limit is None else f"the virtual host stores the {limit} bytes that it may"

    def notify(self, session: "ClientConnection", reason: str) -> None:
        """Tell a client why its socket is not read, if the client can understand that."""
        if session.conn not in self._told and session.notify_blocked(reason):
            self._told[session.conn] = session

    def remove(self, session: "ClientConnection") -> None:
        """Forget a connection that has ended. If its socket is still open, read on: the client says goodbye."""
        was_paused = self.paused.pop(session.conn, None) is not None
        self._told.pop(session.conn, None)
        if was_paused and session.conn in self._connected:
            session.core.reading_paused = False
            self._outputs.append(ResumeReading(session.conn))

    def is_over(self, session: "ClientConnection") -> bool:
        """Whether a client must wait longer: it has handed in too much or too fast, or all clients have too much."""
        is_much = session.pending_bytes * 2 >= self._connection_bytes_max
        is_early = session.rests > 0 or (session.throttle is not None and session.throttle.waits)
        is_short = self._is_short and self._short_of(session) != ""
        return self._full or is_short or is_much or is_early

    def is_blocked(self, session: "ClientConnection") -> bool:
        """Whether the socket of a client is not read, and not just for a rest."""
        return session.conn in self.paused and not session.rests

    def stop(self, session: "ClientConnection") -> None:
        """Stop reading the socket of a client."""
        if session.conn not in self.paused and not session.ended:
            self.paused[session.conn] = session
            session.core.reading_paused = True
            self._outputs.append(PauseReading(session.conn))

    def pause_for_a_while(self, session: "ClientConnection") -> "Callable[[], None]":
        """Stop reading the socket of a client, until the returned function is called."""
        session.rests += 1
        self.stop(session)

        def go_on() -> None:
            session.rests -= 1
            self.resume(session)

        return go_on

    def resume(self, session: "ClientConnection") -> None:
        """Read the socket of a client again, unless there is another reason not to."""
        if self.is_over(session) or session.conn in self.awaiting_budget:
            return
        if self._told.pop(session.conn, None) is not None:
            session.notify_blocked(None)
        if self.paused.get(session.conn) is session:
            del self.paused[session.conn]
            session.core.reading_paused = False
            self._outputs.append(ResumeReading(session.conn))
