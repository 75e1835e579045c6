"""The input budget: memory for messages that clients have begun to send, bounded for all connections together.

The header of a message gives its length. The node reserves memory for the whole message at once, so a client can
finish each message that it begins. If the budget is used up, the node stops reading the client until its turn comes.
A client within its share of the budget need not wait, so small messages always get through (budget.py).

A client that sends half a message and falls silent must not hold up the others. So while somebody waits, the node
closes the connection of a client that has a large reservation and hardly sends. Others keep theirs for minutes through
no fault: they are blocked, have a slow line, or have a frame that expands. So a user within its share who has waited
may overdraw the budget by one message. If it stays overdrawn, the largest holder gives way unless it is being read.
"""

from collections.abc import Mapping
from typing import Final

from node.errors import ResourceError
from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import Timers
from node.session.flow_control.backpressure import BackPressure
from node.session.flow_control.budget import FAIR_SHARE_DIVISOR, Budget, FairQueue
from node.session.flow_control.charges import WAITING_MESSAGE
from node.session.flow_control.memory_guard import MemoryGuard
from node.session.flow_control.read_gate import Hold, ReadGate

POLL_MS: Final = 1_000
STALL_TIMEOUT_MS: Final = 5_000
"""While somebody waits, the node checks after each such time who sends and who does not."""
BYTES_PER_CHECK_MIN: Final = 32 << 10
"""A client with an unfinished message must send at least so many bytes between two checks. Hardly any is slower."""
CHECKS_PER_MESSAGE_MAX: Final = 128
"""It must also be fast enough to finish its message within so many checks, which is some ten minutes."""


class InputBudget:
    """Reserves memory for unfinished messages.

    Args:
        bytes_max: the bound for all clients together.

    Attributes:
        budget: its holders are the clients with an unfinished message, and the numbers of those whose input it holds.
        waiting: clients that are not read until their message fits.
    """

    __slots__ = (
        "_checked_ms",
        "_gate",
        "_memory",
        "_pressure",
        "_room_bytes",
        "_timers",
        "budget",
        "timer_due_ms",
        "waiting",
    )

    def __init__(
        self,
        bytes_max: int,
        sessions: Mapping[int, ClientConnection],
        pressure: BackPressure,
        timers: Timers,
        memory: MemoryGuard,
        *,
        gate: ReadGate,
    ) -> None:
        self.budget: Budget[ClientConnection | int] = Budget(bytes_max, sessions)
        self._room_bytes = bytes_max
        self._gate = gate
        self._pressure = pressure
        self._timers = timers
        self._memory = memory
        self.timer_due_ms = NEVER_MS
        self._checked_ms = 0  # time of the last check; 0: nobody waited then
        self.waiting: FairQueue[ClientConnection] = FairQueue()

    def set_headroom(self, room_bytes: int) -> None:
        """Follow a measurement of memory. With less room than the budget, fewer large messages arrive at once."""
        self._room_bytes = room_bytes
        if self.waiting.owners:
            self._admit_waiting()

    def reserve(self, session: ClientConnection, size_bytes: int) -> None:
        """Reserve `size_bytes` for a client in all. That may be more or less than it had before."""
        if session in self.waiting.owners:
            if size_bytes <= session.partial_bytes:  # its backlog is done
                self._admit(session)
                self._admit_waiting()
        elif (
            size_bytes <= session.partial_bytes
            or (not self.waiting.owners and self._fits(session, size_bytes, self._room_bytes))
            or self._fits_fair_share(session, size_bytes)
        ):
            self._set_reservation(session, size_bytes)
        elif refusal := self._make_wait(session):
            session.fail(ResourceError(refusal))

    def hold(self, session: ClientConnection, data: memoryview) -> bool:
        """Keep and count input that the node would rather handle later. False: it must do that now."""
        if session.ended or (self.budget.size_bytes + len(data)) * FAIR_SHARE_DIVISOR > self.budget.bytes_max:
            return False
        session.held_input += data
        self.budget.set(session.conn, session, len(session.held_input))
        return True

    def release_held(self, session: ClientConnection) -> None:
        self.budget.set(session.conn, session, 0)
        if self.waiting.owners:
            self._admit_waiting()

    def remove(self, session: ClientConnection) -> None:
        """Free what a connection has held. It has ended."""
        self.waiting.remove(session)
        self._set_reservation(session, 0)
        self.release_held(session)

    def _make_wait(self, session: ClientConnection) -> str:
        """Returns why it may not. If the node has no room for the beginning of its message, a larger user gives way."""
        read_bytes = min(session.core.arrived_bytes, WAITING_MESSAGE.size_bytes)
        if refusal := self._memory.take_spare(session, WAITING_MESSAGE, read_bytes):
            if (other := self.waiting.eviction_candidate(session)) is None:
                return refusal
            other.fail(ResourceError(refusal))
        self.waiting.add(session, session)
        self._gate.hold(session, Hold.INPUT_BUDGET)
        self._timers.after(POLL_MS, self)
        # Its reservation may be that of a message that is done. If all kept theirs, none could go on.
        self._set_reservation(session, min(session.partial_bytes, session.core.arrived_bytes - read_bytes))
        if self.waiting.owners:
            self._admit_waiting()
        return ""

    def on_timer(self, now_ms: int) -> None:
        """Called once a second while clients wait: notify them, and close stalled clients that hold them up."""
        if not self.waiting.owners:
            self._checked_ms = 0
            return
        self._timers.after(POLL_MS, self)
        if self._room_bytes < self.budget.bytes_max:
            self._admit_holders()
        for session in self.waiting:
            self._gate.notify_blocked(session, "low on memory")
        is_first = not self._checked_ms
        if is_first or now_ms - self._checked_ms >= STALL_TIMEOUT_MS:
            self._checked_ms = now_ms
            stalled = self._stalled_holders()
            for session in self._holders():
                session.received_bytes = 0
            if not is_first:
                for session in stalled:
                    session.fail(self._stall_error(session))
                while self._next_within_share() and (largest := self._largest_overdrawn_client()):
                    largest.fail(self._stall_error(largest))
        for session in filter(self._is_backpressured, self._holders()):
            session.received_bytes = session.partial_bytes + BYTES_PER_CHECK_MIN  # it has no full interval
        if self.budget.size_bytes <= self.budget.bytes_max and (modest := self._next_within_share()):
            self._admit(modest)

    def _next_within_share(self) -> ClientConnection | None:
        """The first that waits for nothing but the budget, and whose user is within its share."""
        gate, pressure = self._gate, self._pressure
        for session in filter(self.budget.is_within_share, self.waiting):
            if not (gate.must_wait(session) or pressure.is_over_share(session, session.core.partial_bytes)):
                return session
        return None

    def _largest_overdrawn_client(self) -> ClientConnection | None:
        """The largest holder of an overdrawn budget, unless its socket is read."""
        largest = self.budget.largest() if self.budget.size_bytes > self.budget.bytes_max else None
        return largest if isinstance(largest, ClientConnection) and self._is_backpressured(largest) else None

    def _is_backpressured(self, session: ClientConnection) -> bool:
        """It has a backlog or has submitted too much, so its socket is not read, and its silence is no fault."""
        is_own_fault = session.holds & Hold.UNREAD_REPLIES
        return not is_own_fault and (session.core.has_backlog or self._gate.must_wait(session))

    def _holders(self) -> list[ClientConnection]:
        return [each for each in self.budget.holders if isinstance(each, ClientConnection)]

    def _stalled_holders(self) -> list[ClientConnection]:
        """The clients that have a large reservation and have hardly sent since the last check.

        If all clients with a large reservation wait for more, that is a deadlock. Then it is the one that has most.
        """
        large = [each for each in self._holders() if not self.budget.is_small(each, each.partial_bytes)]
        holders = [each for each in large if not self._is_backpressured(each)]
        sending = [session for session in holders if session not in self.waiting.owners]
        if holders and not sending and len(holders) == len(large):
            return [max(holders, key=lambda session: session.partial_bytes)]
        return [session for session in sending if self._is_too_slow(session)]

    def _is_too_slow(self, session: ClientConnection) -> bool:
        """If its input waits in the socket, the node is the slow one: each turn reads at most one small buffer."""
        needed_bytes = max(BYTES_PER_CHECK_MIN, session.partial_bytes // CHECKS_PER_MESSAGE_MAX)
        if session.received_bytes >= needed_bytes:
            return False
        return session.holds & Hold.UNREAD_REPLIES != 0 or not self._timers.has_unread(session.conn)

    def _fits(self, session: ClientConnection, size_bytes: int, room_bytes: int) -> bool:
        """The part for small holders is not for it, but what they hold of that is not in its way."""
        budget = self.budget
        small_bytes = budget.bytes_max // FAIR_SHARE_DIVISOR
        others_bytes = budget.size_bytes - session.partial_bytes
        if others_bytes <= small_bytes:
            return size_bytes <= budget.bytes_max - small_bytes
        return size_bytes + others_bytes <= min(budget.bytes_max - small_bytes, room_bytes)

    def _fits_fair_share(self, session: ClientConnection, size_bytes: int) -> bool:
        budget, more_bytes = self.budget, size_bytes - session.partial_bytes
        if (
            budget.size_bytes + more_bytes > budget.bytes_max
        ):  # the shares of users who came first were larger
            return size_bytes <= budget.connection_share_bytes
        return budget.is_small(session, session.partial_bytes, more_bytes)

    def _set_reservation(self, session: ClientConnection, size_bytes: int) -> None:
        is_less = size_bytes < session.partial_bytes
        if size_bytes > session.partial_bytes:
            # A finished message frees its reservation, but stays in memory until it is applied.
            self._pressure.stop_if_over_share(session, size_bytes)
        if not session.partial_bytes:
            session.received_bytes = size_bytes + BYTES_PER_CHECK_MIN  # it has not had a full interval yet
        session.partial_bytes = size_bytes
        self.budget.set(session, session, size_bytes)
        if is_less and self.waiting.owners:
            self._admit_waiting()

    def _admit_waiting(self) -> None:
        """Resume the clients whose messages fit now, in the order of their turns."""
        while self.waiting.owners:
            session = self.waiting.first()
            size_bytes = session.core.partial_bytes
            if not (
                self._fits(session, size_bytes, self._room_bytes)
                or self._fits_fair_share(session, size_bytes)
            ):
                return
            self._admit(session)

    def _admit_holders(self) -> None:
        """They free memory only by going on. So a lack of room does not keep them waiting, as a full budget does."""
        for session in [each for each in self.waiting if each.partial_bytes]:
            size_bytes = session.core.partial_bytes
            if session in self.waiting.owners and self._fits(session, size_bytes, self.budget.bytes_max):
                self._admit(session)

    def _admit(self, session: ClientConnection) -> None:
        size_bytes = session.core.partial_bytes
        self.waiting.remove(session)
        self._memory.release(session, WAITING_MESSAGE)
        session.received_bytes = size_bytes + BYTES_PER_CHECK_MIN
        self._set_reservation(session, size_bytes)
        self._gate.release(session, Hold.INPUT_BUDGET)

    def _stall_error(self, session: ClientConnection) -> ResourceError:
        bytes_max = min(self.budget.bytes_max, max(self._room_bytes, self.budget.size_bytes))
        return ResourceError(
            f"unfinished messages fill the {bytes_max} bytes that this node has for them (memory_bytes_max "
            f"sets it), and this connection holds {session.partial_bytes} and does not go on"
        )
