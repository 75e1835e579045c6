"""The read gate decides whether a client's socket is read: it is, while no reason holds it.

Each reason is a bit of `ClientConnection.holds`. The mechanism that owns it sets and clears that bit, and no other.
"""

from collections.abc import Callable, Container
from enum import IntEnum
from typing import Final

from node.session.clients.connection import ClientConnection
from node.session.interfaces import Output, PauseReading, ResumeReading


class Hold(IntEnum):
    """Why a socket is not read. It is no `IntFlag`, whose operators are calls."""

    PENDING_BYTES = 1  # too many of its bytes are not applied yet (backpressure.py)
    NODE_SHARE = 2  # the node's budget for those is full, and it is over its share (backpressure.py)
    ALARM = 4  # it publishes during an alarm, or its vhost is at its quota (backpressure.py)
    PUBLISH_RATE = 8  # it exceeds a rate limit, or outruns a copy (publish_rate_limit.py)
    PACING = 16  # a short wait for consumers, a measurement of memory or its login (`ReadGate.pace`)
    BACKLOG = 32  # it has input that is not expanded yet (expansion.py)
    INPUT_BUDGET = 64  # the message that it has begun does not fit (input_budget.py)
    LEASE = 128  # the node lacks the metadata lease (held_input.py)
    HELD_QUEUE = 256  # it keeps publishing to a queue that holds up its publishers (backpressure.py)
    UNREAD_REPLIES = 512  # it keeps sending requests, and does not read their replies (clients/client.py)


_FLOW_CONTROL: Final = ~Hold.LEASE
"""The reasons that a client causes. Only they have a hysteresis, show in the API, and end with its session."""
_ONLY_NEW_INPUT: Final = Hold.BACKLOG | Hold.INPUT_BUDGET | Hold.LEASE
"""With these reasons, the node may still work on what it has taken from the client."""


class ReadGate:
    """The only source of PauseReading and ResumeReading. `connected` has the connections whose sockets are open.

    Attributes:
        paused: the clients that are held, by connection.
        notified: the clients that were told that they are blocked. Those that publish by credit may still be read.
        on_still_held: each gets a client that flow control still holds after a `release`.
    """

    __slots__ = ("_conditions", "_connected", "_outputs", "notified", "on_still_held", "paused")

    def __init__(self, connected: Container[int], outputs: list[Output]) -> None:
        self._connected = connected
        self._outputs = outputs
        self._conditions: list[tuple[Hold, Callable[[ClientConnection], bool]]] = []
        self.paused: dict[int, ClientConnection] = {}
        self.notified: dict[int, ClientConnection] = {}
        self.on_still_held: list[Callable[[ClientConnection], None]] = []

    def keep_while(self, reason: Hold, applies: Callable[[ClientConnection], bool]) -> None:
        """Give a reason a hysteresis: its condition pauses no socket, but keeps one paused, whatever has paused it.

        Its owner calls `release` whenever the condition may have ended.
        """
        self._conditions.append((reason, applies))

    def hold(self, session: ClientConnection, reason: Hold) -> None:
        if session.ended:
            return
        if not session.holds:
            self.paused[session.conn] = session
            session.core.reading_paused = True
            self._outputs.append(PauseReading(session.conn))
        session.holds |= reason

    def release(self, session: ClientConnection, reason: Hold) -> None:
        """End a reason, if the client has it, and check the conditions. Without any reason, its socket is read."""
        before = session.holds
        session.holds &= ~reason
        if before & _FLOW_CONTROL:
            session.holds = self._reasons(session)
        if before and not session.holds:
            self._open(session)
        if session.holds & _FLOW_CONTROL:
            for callback in self.on_still_held:
                callback(session)
        elif before & _FLOW_CONTROL:
            self.notify_unblocked(session)

    def release_all(self, reason: Hold) -> None:
        for session in list(self.paused.values()):
            self.release(session, reason)

    def pace(self, session: ClientConnection) -> Callable[[], None]:
        """Hold a client until the returned function is called. Such pauses may overlap."""
        session.pause_count += 1
        self.hold(session, Hold.PACING)

        def end_pause() -> None:
            session.pause_count -= 1
            if not session.pause_count:
                self.release(session, Hold.PACING)

        return end_pause

    def remove(self, session: ClientConnection) -> None:
        """Remove a connection that has ended. If its socket is still open, read on for the closing handshake."""
        self.notified.pop(session.conn, None)
        session.holds &= ~_FLOW_CONTROL
        if not session.holds and self.paused.get(session.conn) is session:
            self._open(session, has_socket=session.conn in self._connected)

    def notify_blocked(self, session: ClientConnection, text: str) -> None:
        """Notify a client once that it is blocked, if it supports that. It is unblocked when its reasons end."""
        if session.conn not in self.notified and session.notify_blocked(text):
            self.notified[session.conn] = session

    def notify_unblocked(self, session: ClientConnection) -> None:
        if self.notified.pop(session.conn, None) is not None:
            session.notify_blocked(None)

    def must_wait(self, session: ClientConnection) -> bool:
        """Whether the client should submit no more for now, not even from what the node has read already."""
        return self._reasons(session) & ~_ONLY_NEW_INPUT != 0

    def state_of(self, session: ClientConnection) -> str:
        """As the API shows it. The state `flow` outlasts a short pause, and late confirms cause it without one."""
        is_slowed = session.node.now_ms() < session.slowed_until_ms
        if not session.holds & _FLOW_CONTROL:
            is_blocked = session.conn in self.notified
        elif (holds := self._reasons(session)) & Hold.BACKLOG or (is_slowed and session.throttle is not None):
            is_blocked = holds & Hold.ALARM != 0
        else:
            is_blocked = self.is_stopped(session)
        return "blocked" if is_blocked else "flow" if is_slowed else "running"

    def is_stopped(self, session: ClientConnection) -> bool:
        """Whether flow control holds the client, and not just for a short wait."""
        return session.holds & _FLOW_CONTROL != 0 and not session.holds & Hold.PACING

    def _reasons(self, session: ClientConnection) -> int:
        """Its bits, with those that have a condition brought up to date."""
        holds = session.holds
        for reason, applies in self._conditions:
            holds = holds | reason if applies(session) else holds & ~reason
        return holds

    def _open(self, session: ClientConnection, *, has_socket: bool = True) -> None:
        del self.paused[session.conn]
        if has_socket:
            session.core.reading_paused = False
            self._outputs.append(ResumeReading(session.conn))
