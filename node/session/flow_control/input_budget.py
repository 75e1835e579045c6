"""The input budget: memory for messages that clients have begun to send, bounded for all connections together.

The header of a message gives its length. The node reserves memory for the whole message at once, so a client can
finish each message that it begins. If the budget is used up, the node stops reading the client until its turn comes.
A quarter of the budget is shared out equally to all connections, so small messages always get through.

A client that sends half a message and falls silent must not hold up the others. So while somebody waits, the node
closes the connection of a client that has a large reservation and hardly sends.
"""

from collections.abc import Mapping
from typing import Final

from node.errors import ResourceError
from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import Timers
from node.session.flow_control.backpressure import BackPressure
from node.session.flow_control.charges import WAITING_MESSAGE
from node.session.flow_control.memory_guard import MemoryGuard

POLL_MS: Final = 1_000
STALL_TIMEOUT_MS: Final = 5_000
"""While somebody waits, the node checks after each such time who sends and who does not."""
SENT_BYTES_MIN: Final = 32 << 10
"""A client with an unfinished message must send at least so many bytes between two checks. Hardly any is slower."""
CHECKS_MAX: Final = 128
"""It must also be fast enough to finish its message within so many checks, which is some ten minutes."""


class InputBudget:
    """Reserves memory for unfinished messages, first come, first served.

    Args:
        bytes_max: the bound for all clients together.

    Attributes:
        taken_bytes: bytes of all messages that clients have begun and not finished.
        waiting: clients that are not read until their message fits, in the order of their turns.
    """

    __slots__ = (
        "_bytes_max", "_checked_ms", "_holders", "_memory", "_pressure", "_sessions", "_timers", "taken_bytes",
        "timer_due_ms", "waiting",
    )  # fmt: skip

    def __init__(
        self,
        bytes_max: int,
        sessions: Mapping[int, ClientConnection],
        pressure: BackPressure,
        timers: Timers,
        memory: MemoryGuard,
    ) -> None:
        self._bytes_max = bytes_max
        self._sessions = sessions
        self._pressure = pressure
        self._timers = timers
        self._memory = memory
        self._holders: dict[int, ClientConnection] = {}  # clients with an unfinished message
        self.timer_due_ms = NEVER_MS
        self._checked_ms = 0  # time of the last check; 0: nobody waited then
        self.taken_bytes = 0
        self.waiting = pressure.awaiting_budget

    def reserve(self, session: ClientConnection, size_bytes: int) -> None:
        """Reserve `size_bytes` for a client in all. That may be more or less than it had before."""
        if session.conn in self.waiting:
            return  # `_admit_waiting` checks how much the client needs, when its turn comes
        if size_bytes > max(session.partial_bytes, self._share_bytes) and (
            self.waiting or not self._fits(session, size_bytes)
        ):
            if refusal := self._memory.take(session, WAITING_MESSAGE):
                session.fail(ResourceError(refusal))
                return
            self.waiting[session.conn] = session
            self._pressure.stop(session)
            self._timers.after(POLL_MS, self)
            # Its reservation may be that of a message that is done. If all kept theirs, none could go on.
            uncharged_bytes = max(session.core.arrived_bytes - WAITING_MESSAGE.size_bytes, 0)
            self._set(session, min(session.partial_bytes, uncharged_bytes))
            return
        self._set(session, size_bytes)

    def remove(self, session: ClientConnection) -> None:
        """Free the reservation of a connection that has ended."""
        self.waiting.pop(session.conn, None)
        self._set(session, 0)

    def on_timer(self, now_ms: int) -> None:
        """Called once a second while clients wait: notify them, and close stalled clients that hold them up."""
        if not self.waiting:
            self._checked_ms = 0
            return
        self._timers.after(POLL_MS, self)
        for session in self.waiting.values():
            self._pressure.notify(session, "low on memory")
        is_first = not self._checked_ms
        if is_first or now_ms - self._checked_ms >= STALL_TIMEOUT_MS:
            self._checked_ms = now_ms
            stalled = self._stalled_holders()
            for session in self._holders.values():
                session.received_bytes = 0
            if not is_first:
                for session in stalled:
                    session.fail(self._stall_error(session))

    @property
    def _share_bytes(self) -> int:
        """How many bytes each connection may take at any time."""
        return self._bytes_max // 4 // max(len(self._sessions), 1)

    def _stalled_holders(self) -> list[ClientConnection]:
        """The clients that have a large reservation and have hardly sent since the last check.

        If all clients with a large reservation wait for more, that is a deadlock. Then it is the one that has most.
        """
        share_bytes = self._share_bytes
        # If a client has submitted too much, its socket is not read. So it is not to blame for its silence.
        holders = [
            session
            for session in self._holders.values()
            if session.partial_bytes > share_bytes and not self._pressure.is_over(session)
        ]
        sending = [session for session in holders if session.conn not in self.waiting]
        if holders and not sending:
            return [max(holders, key=lambda session: session.partial_bytes)]
        return [s for s in sending if s.received_bytes < max(SENT_BYTES_MIN, s.partial_bytes // CHECKS_MAX)]

    def _fits(self, session: ClientConnection, size_bytes: int) -> bool:
        taken_bytes = self.taken_bytes - session.partial_bytes + size_bytes
        return taken_bytes <= self._bytes_max - self._bytes_max // 4

    def _set(self, session: ClientConnection, size_bytes: int) -> None:
        is_less = size_bytes < session.partial_bytes
        if not session.partial_bytes:
            session.received_bytes = size_bytes + SENT_BYTES_MIN  # it has not had a full interval yet
        self.taken_bytes += size_bytes - session.partial_bytes
        session.partial_bytes = size_bytes
        if size_bytes:
            self._holders[session.conn] = session
        else:
            self._holders.pop(session.conn, None)
        if is_less and self.waiting:
            self._admit_waiting()

    def _admit_waiting(self) -> None:
        """Resume the clients whose messages fit now, in the order of their turns."""
        while self.waiting:
            session = next(iter(self.waiting.values()))
            size_bytes = session.core.partial_bytes
            if size_bytes > self._share_bytes and not self._fits(session, size_bytes):
                return
            del self.waiting[session.conn]
            self._memory.release(session, WAITING_MESSAGE)
            session.received_bytes = size_bytes + SENT_BYTES_MIN
            self._set(session, size_bytes)
            self._pressure.resume(session)

    def _stall_error(self, session: ClientConnection) -> ResourceError:
        return ResourceError(
            f"unfinished messages fill the {self._bytes_max} bytes that this node has for them (memory_bytes_max "
            f"sets it), and this connection holds {session.partial_bytes} and does not go on"
        )
