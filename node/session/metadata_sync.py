"""If a node has routed nothing for a while, its first client waits until the metadata of the node is current.

A node routes by its own replica of the metadata, and asks nobody. After a restart, this replica is out of date. It is
also a little old if the node routes nothing, because then the node hears of changes only with the next heartbeat. A
client that is let in at once would miss new bindings, and would find exclusive queues of sessions that ended long ago.
A user who was added on another node a moment ago could not log in.

So the first clients wait for a barrier of the metadata group. All of them wait for the same barrier. If there is no
majority, the barrier passes late, and until then clients try again and again.
"""

from typing import TYPE_CHECKING

from node.limits import NEVER_MS

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable, Mapping

    from node.session.connection import ClientConnection
    from node.session.ports import NodePort
    from node.session.timers import Timers


LINGER_MS = 10_000
"""After the last client has left, the node hears of each change at once for so long: the next client may come soon."""


class MetadataSync:
    """Knows whether the metadata of this node is current and stays so. Clients wait here until it is."""

    __slots__ = (
        "_is_current", "_needed_ms", "_node", "_sessions", "_ticket", "_timers", "_waiting", "timer_due_ms",
    )  # fmt: skip

    def __init__(
        self, node: "NodePort", timers: "Timers", sessions: "Mapping[int, ClientConnection]"
    ) -> None:
        self._is_current = False
        self._node = node
        self._timers = timers
        self._sessions = sessions  # of all connected clients
        self.timer_due_ms = NEVER_MS
        self._needed_ms = 0
        self._ticket = 0  # of the barrier under way
        self._waiting: dict[Hashable, Callable[[], None]] = {}

    def wait(self, who: "Hashable", action: "Callable[[], None]") -> None:
        """Call `action` now or as soon as the metadata is current, unless `cancel(who)` is called before."""
        if self.need():
            action()
        else:
            self._waiting[who] = action

    def need(self) -> bool:
        """Whether the metadata is current. Call this before you route: if it is not current, it soon will be."""
        self._needed_ms = self._node.now_ms()
        if not self._is_current:
            self._ask()
        return self._is_current

    def on_timer(self, now_ms: int) -> None:
        """Let the metadata grow old if nobody has needed it for `LINGER_MS`. Clients need it all the time."""
        if self._sessions:
            self._needed_ms = now_ms
        if now_ms - self._needed_ms < LINGER_MS:
            self._timers.at(self._needed_ms + LINGER_MS, self)
        elif self._is_current:
            self._is_current = False
            self._node.subscribe_metadata(is_needed=False)

    def cancel(self, who: "Hashable") -> None:
        """Forget a client whose connection has ended, or whoever else waits no longer."""
        self._waiting.pop(who, None)
        self._needed_ms = self._node.now_ms()

    def passed(self, request_id: int) -> bool:
        """Go on with all that has waited, if it was this barrier that has passed. Returns whether it was."""
        if request_id != self._ticket:
            return False
        self._ticket, self._is_current = 0, True
        self._timers.after(LINGER_MS, self)
        waiting, self._waiting = self._waiting, {}
        for action in waiting.values():
            action()
        return True

    def restart(self) -> None:
        """Ask for a new barrier: the node was cut off for long, so an old one will never pass."""
        self._ticket, self._is_current = 0, False
        if self._waiting:
            self._ask()

    def _ask(self) -> None:
        if not self._ticket:
            self._node.subscribe_metadata(is_needed=True)
            self._ticket = self._node.next_id()
            self._node.barrier(self._ticket)
