"""If a node has routed nothing for a while, its first client waits until the metadata of the node is current.

A node routes by its own replica of the metadata, without a round trip, as long as it has its lease. If it routes
nothing, it gets changes only with the next heartbeat. So the first clients wait for a read barrier of the metadata
group, all for the same one. Logins and dead letters also wait here whenever the lease has lapsed. If there is no
majority, that ends late, and until then clients try again and again.
"""

from collections.abc import Mapping
from contextlib import suppress

from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.pending_requests import NoReply, PendingRequests, Script, Signal, Task
from node.session.worker import Worker

LINGER_MS = 10_000
"""After the last client has left, the node stays subscribed to the metadata for so long: another may come soon."""


class MetadataSync:
    """Knows whether the metadata of this node is current and stays so. Clients wait here until it is."""

    __slots__ = (
        "_is_current",
        "_last_needed_ms",
        "_node",
        "_sessions",
        "_sync_worker",
        "_timers",
        "became_current",
        "timer_due_ms",
    )  # fmt: skip

    def __init__(self, requests: PendingRequests, sessions: Mapping[int, ClientConnection]) -> None:
        self._is_current = False
        self._node, self._timers = requests.node, requests.timers
        self._sessions = sessions  # of all connected clients
        self.timer_due_ms = NEVER_MS
        self._last_needed_ms = 0
        self._sync_worker, self.became_current = Worker(requests), Signal()

    def await_current(self, script: Task) -> Script:
        if not self.need():
            yield from script.wait(self.became_current)

    def need(self) -> bool:
        """Whether the metadata is current. Call this before you route: if it is not current, it soon will be."""
        self._last_needed_ms = self._node.now_ms()
        if not self._is_current:
            self._sync_worker.run(self._become_current)
        return self._is_current and self._node.lease.is_valid

    def release(self) -> None:
        """Resume those who wait, if the lease is valid and the barrier has passed."""
        if self._is_current and self._node.lease.is_valid:
            self.became_current.fire()

    def on_timer(self, now_ms: int) -> None:
        """Unsubscribe if nobody has needed the metadata for `LINGER_MS`. Connected clients need it all the time."""
        if self._sessions or self.became_current.waits:
            self._last_needed_ms = now_ms
        if now_ms - self._last_needed_ms < LINGER_MS:
            self._timers.at(self._last_needed_ms + LINGER_MS, self)
        elif self._is_current:
            self._is_current = False
            self._node.subscribe_metadata(is_needed=False)

    def linger(self) -> None:
        """A client has left, so `LINGER_MS` begins anew."""
        self._last_needed_ms = self._node.now_ms()

    def restart(self) -> None:
        """Request a new barrier: the node was cut off for long, so an old one will never pass."""
        self._is_current = False
        if self.became_current.waits:
            self.need()

    def _become_current(self, task: Task) -> Script:
        self._node.subscribe_metadata(is_needed=True)
        while not self._is_current:
            with suppress(
                NoReply
            ):  # the epoch has ended. A backoff would only hold up the logins of the next one.
                yield from task.barrier()
                self._is_current = True
        self._timers.after(LINGER_MS, self)
        self.release()
