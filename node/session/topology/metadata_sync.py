"""If a node has routed nothing for a while, its first client waits until the metadata of the node is current.

A node routes by its own replica of the metadata, without a round trip, as long as it has its lease. If it routes
nothing, it gets changes only with the next heartbeat. So the first clients wait for a read barrier of the metadata
group, all for the same one. Logins and dead letters also wait here whenever the lease has lapsed. If there is no
majority, that ends late, and until then clients try again and again.

While nodes of an older release take part, a lease proves nothing. So a login that is about to be refused waits for
another barrier first.
"""

from collections.abc import Callable, Hashable, Mapping

from cluster.types import METADATA_GROUP
from node.limits import NEVER_MS
from node.session.clients.connection import ClientConnection
from node.session.clients.timers import Timers
from node.session.interfaces import NodeInterface
from node.session.pending_requests import PendingRequests, Runner, Script
from node.session.topology.shared_barrier import SharedBarrier

LINGER_MS = 10_000
"""After the last client has left, the node stays subscribed to the metadata for so long: another may come soon."""


class MetadataSync:
    """Knows whether the metadata of this node is current and stays so. Clients wait here until it is."""

    __slots__ = (
        "_awaits_barrier", "_is_current", "_needed_ms", "_node", "_requests", "_sessions", "_timers", "_waiting",
        "before_refusal", "timer_due_ms",
    )  # fmt: skip

    def __init__(
        self,
        node: NodeInterface,
        requests: PendingRequests,
        timers: Timers,
        sessions: Mapping[int, ClientConnection],
    ) -> None:
        self._is_current = False
        self._node = node
        self._requests = requests
        self._timers = timers
        self._sessions = sessions  # of all connected clients
        self.timer_due_ms = NEVER_MS
        self._needed_ms = 0
        self._awaits_barrier = False
        self._waiting: dict[Hashable, Callable[[], None]] = {}
        self.before_refusal = SharedBarrier(node, requests, timers)

    def wait(self, key: Hashable, action: Callable[[], None]) -> None:
        """Call `action` now or as soon as the metadata is current, unless `cancel(key)` is called before."""
        if self.need():
            action()
        else:
            self._waiting[key] = action

    def need(self) -> bool:
        """Whether the metadata is current. Call this before you route: if it is not current, it soon will be."""
        self._needed_ms = self._node.now_ms()
        if not self._is_current:
            self._request_barrier()
        return self._is_current and self._node.lease.is_valid

    def release(self) -> None:
        """Resume those who wait, if the lease is valid and the barrier has passed."""
        if self._is_current and self._node.lease.is_valid:
            waiting, self._waiting = self._waiting, {}
            for action in waiting.values():
                action()

    def on_timer(self, now_ms: int) -> None:
        """Unsubscribe if nobody has needed the metadata for `LINGER_MS`. Connected clients need it all the time."""
        if self._sessions or self._waiting:
            self._needed_ms = now_ms
        if now_ms - self._needed_ms < LINGER_MS:
            self._timers.at(self._needed_ms + LINGER_MS, self)
        elif self._is_current:
            self._is_current = False
            self._node.subscribe_metadata(is_needed=False)

    def cancel(self, key: Hashable) -> None:
        self._waiting.pop(key, None)
        self.before_refusal.cancel(key)
        self._needed_ms = self._node.now_ms()

    def restart(self) -> None:
        """Request a new barrier: the node was cut off for long, so an old one will never pass."""
        self._awaits_barrier = self._is_current = False
        if self._waiting:
            self._request_barrier()

    def _request_barrier(self) -> None:
        if not self._awaits_barrier:
            self._requests.run(self._become_current)

    def _become_current(self, runner: Runner) -> Script:
        self._awaits_barrier = True
        self._node.subscribe_metadata(is_needed=True)
        self._node.barrier(runner.request(METADATA_GROUP))
        yield
        self._awaits_barrier, self._is_current = False, True
        self._timers.after(LINGER_MS, self)
        self.release()
