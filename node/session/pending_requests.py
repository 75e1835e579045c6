"""Requests to groups that have no reply yet.

Each command that needs a reply carries a request id, and the reply names it. A request completes at most once. A
late reply is dropped: after the deadline, or if nobody waits any more.
"""

from collections import deque
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable

    from node.session.connection import ClientConnection
    from node.session.interfaces import NodeInterface


class Waiter(Protocol):
    """Gets the outcome of a request: exactly one of the three calls, unless the request is dropped."""

    @property
    def session(self) -> "ClientConnection | None":
        """The client connection that waits. None: the node itself waits."""

    def answered(self, value: object) -> None: ...

    def expired(self) -> None:
        """The deadline has passed. No reply will come."""

    def abandoned(self) -> None:
        """The group will never reply. For this reason the connection is about to be closed."""


class Callback:
    """A waiter without a deadline that only wants the reply."""

    __slots__ = ("_then", "session")

    def __init__(self, then: "Callable[[object], None]", session: "ClientConnection | None" = None) -> None:
        self._then = then
        self.session = session

    def answered(self, value: object) -> None:
        self._then(value)

    def expired(self) -> None:
        raise AssertionError

    def abandoned(self) -> None:
        """Nothing to do."""


class PendingRequests:
    """The open requests of one node, by id. `timeout_ms` applies to those that have a deadline."""

    __slots__ = ("_deadlines", "_node", "_open", "_timeout_ms")

    def __init__(self, node: "NodeInterface", timeout_ms: int) -> None:
        self._node = node
        self._timeout_ms = timeout_ms
        self._open: dict[int, tuple[Waiter, int]] = {}
        # All requests have the same timeout, and the clock is monotonic. So this stays sorted.
        self._deadlines: deque[tuple[int, int]] = deque()

    def __len__(self) -> int:
        return len(self._open)

    def issue(self, waiter: Waiter, group: int, *, has_deadline: bool) -> int:
        """Open a request to `group`, and return its id."""
        request_id = self._node.next_id()
        self._open[request_id] = (waiter, group)
        if has_deadline:
            self._deadlines.append((self._node.now_ms() + self._timeout_ms, request_id))
        return request_id

    def answer(self, request_id: int, value: object) -> None:
        """Pass a reply to its waiter, if the request is still open."""
        entry = self._open.pop(request_id, None)
        if entry is not None:
            entry[0].answered(value)

    def waiter(self, request_id: int) -> Waiter | None:
        """The waiter of a request; None: it is not open."""
        entry = self._open.get(request_id)
        return entry[0] if entry is not None else None

    def drop(self, request_id: int) -> None:
        """Close a request without calling its waiter."""
        self._open.pop(request_id, None)

    def expire(self) -> None:
        now_ms = self._node.now_ms()
        deadlines = self._deadlines
        while deadlines and (deadlines[0][0] <= now_ms or deadlines[0][1] not in self._open):
            entry = self._open.pop(deadlines.popleft()[1], None)
            if entry is not None:
                entry[0].expired()

    def take_group(self, group: int) -> list[Waiter]:
        """Remove all requests to a group. Returns their waiters, oldest first."""
        removed = [
            (request_id, waiter) for request_id, (waiter, target) in self._open.items() if target == group
        ]
        for request_id, _ in removed:
            del self._open[request_id]
        return [waiter for _, waiter in removed]
