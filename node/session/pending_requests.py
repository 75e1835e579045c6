"""Questions to groups that are not answered yet.

Each command that wants a reply carries a ticket, and the reply names the ticket. A ticket is answered once at most. If
the deadline has passed, or if nobody waits any more, a late reply is dropped.
"""

from collections import deque
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from node.session.connection import ClientConnection
    from node.session.ports import NodePort


class Waiter(Protocol):
    """Gets the answer to a question."""

    @property
    def session(self) -> "ClientConnection | None":
        """The client connection that waits. None: the node itself waits."""

    def answered(self, value: object) -> None:
        """Take the value of the reply."""

    def expired(self) -> None:
        """Take note that the deadline has passed. No answer will come."""

    def abandoned(self) -> None:
        """Take note that the group will never answer. For this reason the connection is about to be closed."""


class PendingRequests:
    """Open tickets of one node, by number.

    Args:
        node: gives the numbers and the time.
        timeout_ms: how long a ticket with a deadline stays open.
    """

    __slots__ = ("_deadlines", "_node", "_open", "_timeout_ms")

    def __init__(self, node: "NodePort", timeout_ms: int) -> None:
        self._node = node
        self._timeout_ms = timeout_ms
        self._open: dict[int, tuple[Waiter, int]] = {}
        # All tickets have the same timeout, and the clock never falls. So they expire in the order in which they were
        # made.
        self._deadlines: deque[tuple[int, int]] = deque()

    def __len__(self) -> int:
        return len(self._open)

    def issue(self, waiter: Waiter, group: int, *, has_deadline: bool) -> int:
        """Make a ticket for one question to `group`."""
        request_id = self._node.next_id()
        self._open[request_id] = (waiter, group)
        if has_deadline:
            self._deadlines.append((self._node.now_ms() + self._timeout_ms, request_id))
        return request_id

    def answer(self, request_id: int, value: object) -> None:
        """Give a reply to its waiter, if the ticket is still open."""
        found = self._open.pop(request_id, None)
        if found is not None:
            found[0].answered(value)

    def waiter(self, request_id: int) -> Waiter | None:
        """Who waits for a ticket. None: it is not open."""
        found = self._open.get(request_id)
        return found[0] if found is not None else None

    def drop(self, request_id: int) -> None:
        """Forget a ticket, because nobody wants the answer any more."""
        self._open.pop(request_id, None)

    def expire(self) -> None:
        """End all tickets whose deadline has passed."""
        now_ms = self._node.now_ms()
        deadlines = self._deadlines
        while deadlines and (deadlines[0][0] <= now_ms or deadlines[0][1] not in self._open):
            found = self._open.pop(deadlines.popleft()[1], None)
            if found is not None:
                found[0].expired()

    def take_group(self, group: int) -> list[Waiter]:
        """Remove all tickets of a group. Returns their waiters, in the order in which the tickets were made."""
        void = [(request_id, waiter) for request_id, (waiter, asked) in self._open.items() if asked == group]
        for request_id, _ in void:
            del self._open[request_id]
        return [waiter for _, waiter in void]
