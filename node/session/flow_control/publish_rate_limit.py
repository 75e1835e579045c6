"""A throttle: how many messages a second a user, or all clients of a vhost, may publish on this node.

Who is faster is read more slowly, so TCP slows this client down, and no message is refused. The node handles what has
come from such a client in small pieces, and keeps the rest until the messages before it are paid for by time. Clients
that do not publish notice nothing, and those without such a limit cost nothing.
"""

from typing import TYPE_CHECKING, Final

from node.broker.metadata.accounts.limits import PUBLISH_RATE
from node.broker.metadata.records import Scope
from node.limits import NEVER_MS
from node.rate_limit import TokenBucket
from node.session.connection import Throttle

if TYPE_CHECKING:
    from collections.abc import Mapping

    from node.session.connection import ClientConnection
    from node.session.flow_control.backpressure import BackPressure
    from node.session.ports import NodePort
    from node.session.timers import Timers

BURST_MS: Final = 1_000
"""What was not published in this time may be published at once."""
PIECE_BYTES: Final = 8 << 10
"""So much is handled at a time: some 200 of the smallest messages."""
KEPT_BYTES_MAX: Final = 32 << 20
"""If more than this is kept for all clients together, a client's bytes are handled at once. Then it waits longer."""
POLL_MS: Final = 50


class Throttles:
    """See the module.

    Args:
        node: has the limits, and the time.
        sessions: the sessions of all connected clients, by connection.
        pressure: stops and resumes the reading of a socket.
        timers: timers of the node.
    """

    __slots__ = (
        "_kept_bytes",
        "_node",
        "_pressure",
        "_rates",
        "_sessions",
        "_timers",
        "_waiting",
        "timer_due_ms",
    )

    def __init__(
        self,
        node: "NodePort",
        sessions: "Mapping[int, ClientConnection]",
        pressure: "BackPressure",
        timers: "Timers",
    ) -> None:
        self._node = node
        self._sessions = sessions
        self._pressure = pressure
        self._timers = timers
        self._rates: dict[tuple[Scope, str], TokenBucket] = {}
        self._waiting: dict[int, ClientConnection] = {}  # in the order of their turns
        self._kept_bytes = 0
        self.timer_due_ms = NEVER_MS

    def follow(self, session: "ClientConnection") -> None:
        """Let a client that is in its vhost follow the limits that are in force. They do not hold for HTTP."""
        if session.is_internal:
            return
        owners = ((Scope.USER, session.user), (Scope.VHOST, session.vhost))
        rates = tuple([rate for owner in owners if (rate := self._rate(*owner)) is not None])
        if rates and session.throttle is None:
            session.throttle = Throttle()
        if session.throttle is not None:
            session.throttle.rates = rates

    def changed(self, scope: Scope, name: str) -> None:
        """The limits of a user or a vhost have changed, or it is gone."""
        self._rates.pop((scope, name), None)
        for session in self._sessions.values():
            if session.vhost and name == (session.user if scope is Scope.USER else session.vhost):
                self.follow(session)

    def receive(self, session: "ClientConnection", throttle: Throttle, data: bytes) -> None:
        """Handle bytes of a client that has a throttle, as far as it may go on. With b"", go on with what was kept."""
        now_ms, at = self._node.now_ms(), 0
        if not session.ended:
            self._kept_bytes -= len(throttle.rest)
        data, throttle.rest = throttle.rest + data, b""
        while at < len(data) and not (throttle.waits and self._may_keep(session, len(data) - at)):
            session.receive(data[at : at + PIECE_BYTES])
            at += PIECE_BYTES
            if not throttle.waits and not session.ended and throttle.is_over(now_ms):
                throttle.waits = True
                self._waiting[session.conn] = session
                self._pressure.stop(session)
                self._timers.after(POLL_MS, self)
        throttle.rest = data[at:]
        self._kept_bytes += len(throttle.rest)
        if not throttle.rates and not throttle.waits:
            session.throttle = None

    def on_timer(self, now_ms: int) -> None:
        """Read clients again that may go on, in the order of their turns."""
        promised: dict[TokenBucket, int] = {}
        for conn, session in list(self._waiting.items()):
            throttle = session.throttle
            assert throttle is not None, "a client keeps its throttle while it waits"
            if all(rate.has_refilled(promised.get(rate, 0), now_ms) for rate in throttle.rates):
                for rate in throttle.rates:
                    promised[rate] = promised.get(rate, 0) + throttle.count
                del self._waiting[conn]
                throttle.waits, throttle.count = False, 0
                self._pressure.resume(session)
        if self._waiting:
            self._timers.after(POLL_MS, self)

    def remove(self, session: "ClientConnection") -> None:
        """Forget a connection that has ended. What still comes from it is handled at once."""
        self._waiting.pop(session.conn, None)
        if session.throttle is not None:
            session.throttle.waits, session.throttle.rates = False, ()
            self._kept_bytes -= len(session.throttle.rest)

    def _may_keep(self, session: "ClientConnection", size_bytes: int) -> bool:
        return not session.ended and self._kept_bytes + size_bytes <= KEPT_BYTES_MAX

    def _rate(self, scope: Scope, name: str) -> TokenBucket | None:
        per_s = self._node.metadata.limits.of(scope, name).get(PUBLISH_RATE, -1)
        if per_s <= 0:
            return None
        if (scope, name) not in self._rates:
            self._rates[scope, name] = TokenBucket(per_s, BURST_MS)
        return self._rates[scope, name]
