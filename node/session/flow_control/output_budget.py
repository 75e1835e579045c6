"""The output budget: bytes that clients have not read yet, bounded for all connections together.

If a client reads slowly, most of its deliveries wait as references into the log, which take hardly any memory. But many
slow clients, or large messages, can still take much memory. If all clients together have more unread output than the
bound, only a client that has read everything gets more. Beyond twice the bound, it gets only a small portion in each
turn, which its socket takes at once. So those that read nothing do not hold it up. They are cut off after ten seconds,
unless they are within their share of the budget, and their messages go to others.

A link of this node reads a large message only when the links have memory for it. While they wait for that, they are not
cut off, and get only portions: their further large messages stay in the log.
"""

from collections.abc import Callable, Iterable, Sized
from typing import Final

from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import Timers
from node.session.flow_control.budget import Budget
from node.session.interfaces import LINK, Abort, Output

UNREAD_BYTES_MAX: Final = 1 << 20
"""A client with more unread bytes than this gets no more deliveries for now."""
OVER_BUDGET_ALLOWANCE_BYTES: Final = 16 << 10
FRAMING_BYTES: Final = 128
"""About what a protocol adds to a message."""
POLL_MS: Final = 1_000
STALL_TIMEOUT_MS: Final = 10_000
LINK_READ_GRACE_MS: Final = 250
"""Within this time, a link has seen its output, and has either read it or begun to wait."""


class OutputBudget:
    """Counts unread output, and decides who may be sent deliveries.

    Args:
        bytes_max: the bound for all clients together.
        stalled: gets the clients that may be sent deliveries again.
        outputs: gets Abort.

    Attributes:
        budget: the unread bytes of each client, and the bytes that these pin.
        turn_output_bytes: bytes of deliveries that go out with this turn. They are not in `budget` yet.
        links_await_memory: for their memory (node/links/budget.py).
    """

    __slots__ = (
        "_outputs",
        "_stalled",
        "_timers",
        "_waiting_clients",
        "budget",
        "links_await_memory",
        "timer_due_ms",
        "turn_output_bytes",
    )  # fmt: skip

    def __init__(
        self,
        bytes_max: int,
        connected: Sized,
        stalled: dict[int, ClientConnection],
        outputs: list[Output],
        timers: Timers,
    ) -> None:
        self.budget: Budget[ClientConnection] = Budget(bytes_max, connected)
        self._stalled = stalled
        self._outputs = outputs
        self._timers = timers
        self.timer_due_ms = NEVER_MS
        self._waiting_clients: dict[int, ClientConnection] = {}
        self.turn_output_bytes = 0
        self.links_await_memory: Callable[[], bool] = lambda: False

    def resize(self, bytes_max: int) -> None:
        is_more, self.budget.bytes_max = bytes_max > self.budget.bytes_max, bytes_max
        if self.budget.size_bytes > bytes_max:
            self._timers.after(POLL_MS, self)
        if is_more:
            self._retry_waiting()

    def set(self, session: ClientConnection, size_bytes: int, now_ms: int, pinned_bytes: int = 0) -> None:
        """A write that is partly sent counts whole: its `pinned_bytes` are freed only with its last byte."""
        is_less = size_bytes < session.unread_bytes
        if is_less or not session.unread_bytes:
            session.read_ms = now_ms
        session.unread_bytes, session.pinned_bytes = size_bytes, pinned_bytes
        self.budget.set(session, session, size_bytes + pinned_bytes)
        if self.budget.size_bytes > self.budget.bytes_max:
            self._timers.after(POLL_MS, self)
        if is_less and self.budget.size_bytes <= 2 * self.budget.bytes_max:
            self._retry_waiting()

    def sent(self) -> None:
        """Call this when the output of a turn goes out."""
        self.turn_output_bytes = 0
        if self._waiting_clients and self.budget.size_bytes <= self.budget.bytes_max:
            self._retry_waiting()

    def remove(self, session: ClientConnection) -> None:
        self._waiting_clients.pop(session.conn, None)
        self.set(session, 0, 0)

    def room_bytes(self, session: ClientConnection) -> int:
        """After so many more bytes for a client in this turn, `may_send` must be asked again."""
        return min(
            session.budget_bytes, self.budget.bytes_max - self.budget.size_bytes - self.turn_output_bytes
        )

    def may_send(self, session: ClientConnection, *, at_once: bool = False) -> bool:
        """Whether a client may be sent deliveries. If this budget says no, it gets into `stalled` as soon as it may.

        With `at_once`, its socket and its share of this turn must have room too.
        """
        if at_once and not (session.writable and session.budget_bytes > 0):
            return False
        bytes_max = self.budget.bytes_max if session.unread_bytes else 2 * self.budget.bytes_max
        taken_bytes = self.budget.size_bytes + self.turn_output_bytes
        is_ahead = (
            session.kind is LINK
            and 4 * taken_bytes > self.budget.bytes_max
            and self._are_links_backlogged(session)
        )
        if taken_bytes <= bytes_max and not is_ahead:
            return True
        if is_ahead:
            self._timers.after(POLL_MS, self)
        self._waiting_clients[session.conn] = session
        return False

    def _are_links_backlogged(self, link: ClientConnection) -> bool:
        """Whether more output for a link might only wait for memory."""
        if self.links_await_memory():
            return True
        since_ms = link.node.now_ms() - LINK_READ_GRACE_MS
        fresh = [
            each.unread_bytes for each in self.budget.holders if each.kind is LINK and each.read_ms > since_ms
        ]
        return 4 * (self.turn_output_bytes + sum(fresh)) > self.budget.bytes_max

    def portion(self, session: ClientConnection, sizes: Iterable[int], *, holds_nothing: bool = False) -> int:
        """How many messages of these sizes a client gets although `may_send` has said no.

        Args:
            holds_nothing: it has settled all that it got, which a client that reads nothing does not do. So it may
                have one larger message.
        """
        if session.unread_bytes or session.is_ending:
            return 0
        count, left_bytes = 0, OVER_BUDGET_ALLOWANCE_BYTES
        for size_bytes in sizes:
            left_bytes -= size_bytes + FRAMING_BYTES
            if left_bytes < 0:
                has_room = self.budget.size_bytes + self.turn_output_bytes <= 3 * self.budget.bytes_max
                count = count or int(holds_nothing and has_room and size_bytes <= UNREAD_BYTES_MAX)
                break
            count += 1
        if count:
            session.budget_bytes = min(session.budget_bytes, 1)  # so it is the last write of this turn
        return count

    def on_timer(self, now_ms: int) -> None:
        """Called once a second while output is held back: let links try again, and cut off clients that do not read."""
        do_links_wait = self.links_await_memory()
        if self.budget.size_bytes <= 2 * self.budget.bytes_max:
            self._retry_waiting()
        if self.budget.size_bytes <= self.budget.bytes_max:
            return
        self._timers.after(POLL_MS, self)
        for session in self.budget.holders:
            if session.kind is LINK and do_links_wait:
                session.read_ms = max(session.read_ms, now_ms - POLL_MS)
            elif now_ms - session.read_ms >= STALL_TIMEOUT_MS and not self.budget.is_small(
                session, self.budget.held_by(session)
            ):
                text = (
                    f"it has {session.unread_bytes} bytes to read and reads none, while all clients together have more "
                    f"than {self.budget.bytes_max} (memory_bytes_max sets it)"
                )
                self._outputs.append(Abort(session.conn, text))

    def _retry_waiting(self) -> None:
        if self._waiting_clients:
            self._stalled.update(self._waiting_clients)
            self._waiting_clients.clear()
