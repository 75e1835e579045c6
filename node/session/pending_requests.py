"""Requests to groups that have no reply yet, and the scripts that wait for them.

Each command that needs a reply carries a request id, and the reply names it. A request completes at most once. A
late reply is dropped: after the deadline, or if nobody waits any more.

Whatever waits for a reply is a script. The `Sequencer` runs those of a client's requests, one after the other.
`PendingRequests.run` starts any other, of a client or of the node itself.
"""

from collections import deque
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any, Protocol, TypeVarTuple

from node.broker.events import INTERNAL_USER
from node.session.clients.connection import ClientConnection
from node.session.interfaces import NodeInterface

Script = Generator[None, Any, None]
"""A script submits a command, yields, and gets the value of the reply. It yields once for each open request."""

Args = TypeVarTuple("Args")


class NoReply(Exception):
    """Raised at a script's `yield`: the deadline has passed (`is_expired`), or this node's epoch in the group ended."""

    def __init__(self, *, is_expired: bool) -> None:
        self.is_expired = is_expired


class Waiter(Protocol):
    """Gets the outcome of a request, unless that is dropped. Scripts are built on it. A `Receipt` is one, for speed."""

    @property
    def session(self) -> ClientConnection | None:
        """The client connection that waits. None: the node itself waits."""

    def answered(self, value: object) -> None: ...

    def expired(self) -> None:
        """The deadline has passed. No reply will come."""

    def abandoned(self) -> None:
        """The group will never reply. For this reason the connection is about to be closed."""


class Runner:
    """Runs one script beside all others. An uncaught `NoReply` ends the script, and its later replies are dropped.

    Attributes:
        user: whom events name as the actor of its commands, if it has no session.
    """

    __slots__ = ("_requests", "script", "session", "user")

    def __init__(
        self,
        requests: "PendingRequests",
        script: Callable[..., Script],
        args: tuple[object, ...],
        session: ClientConnection | None,
        user: str,
    ) -> None:
        self._requests = requests
        self.script = script(self, *args)
        self.session = session
        self.user = user

    def request(self, group: int, *, has_deadline: bool = False) -> int:
        """Open a request to `group`, and return its id. The script must submit the command next."""
        return self._requests.issue(self, group, has_deadline=has_deadline)

    def answered(self, value: object) -> None:
        try:  # noqa: SIM105 - `suppress` costs three calls
            self.script.send(value)
        except StopIteration:
            pass

    def expired(self) -> None:
        with suppress(StopIteration, NoReply):
            self.script.throw(NoReply(is_expired=True))

    def abandoned(self) -> None:
        with suppress(StopIteration, NoReply):
            self.script.throw(NoReply(is_expired=False))


class PendingRequests:
    """The open requests of one node, by id. `timeout_ms` applies to those that have a deadline."""

    __slots__ = ("_deadlines", "_node", "_open", "_timeout_ms")

    def __init__(self, node: NodeInterface, timeout_ms: int) -> None:
        self._node = node
        self._timeout_ms = timeout_ms
        self._open: dict[int, tuple[Waiter, int]] = {}
        # All requests have the same timeout, and the clock is monotonic. So this stays sorted.
        self._deadlines: deque[tuple[int, int]] = deque()

    def __len__(self) -> int:
        return len(self._open)

    def run(
        self,
        script: Callable[[Runner, *Args], Script],
        *args: *Args,
        session: ClientConnection | None = None,
        user: str = INTERNAL_USER,
    ) -> None:
        """Start a script, which runs until it needs a reply. `session` is closed if a group never gives one."""
        next(Runner(self, script, args, session, user).script, None)

    def issue(self, waiter: Waiter, group: int, *, has_deadline: bool, mark: int = 0) -> int:
        """Open a request to `group`, and return its id. It has the bits of `mark`."""
        request_id = self._node.next_id() | mark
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
