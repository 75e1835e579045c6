"""A read barrier of the metadata that many wait for, each only for a while.

Anybody can cause a refused login, and a barrier takes a round of the cluster. So only one is in flight. Who comes
meanwhile waits for the next one, since the one in flight may be older than the change that it needs.
"""

from collections.abc import Callable, Hashable
from typing import Final

from cluster.types import METADATA_GROUP
from node.limits import NEVER_MS
from node.session.clients.timers import Timers
from node.session.interfaces import NodeInterface
from node.session.pending_requests import PendingRequests, Runner, Script

WAIT_MS_MAX: Final = 1000
"""Without a majority no barrier passes. After this time all go on with what the node knows."""


class SharedBarrier:
    __slots__ = ("_covered", "_next", "_node", "_request_id", "_requests", "_timers", "timer_due_ms")

    def __init__(self, node: NodeInterface, requests: PendingRequests, timers: Timers) -> None:
        self._node = node
        self._requests = requests
        self._timers = timers
        self.timer_due_ms = NEVER_MS
        self._request_id: int | None = None  # of the barrier in flight
        self._covered: dict[Hashable, Callable[[], None]] = {}  # those who wait for it
        self._next: dict[Hashable, Callable[[], None]] = {}

    def wait(self, key: Hashable, action: Callable[[], None]) -> None:
        """Call `action` once all is applied that is committed now, unless `cancel(key)` is called before."""
        self._next[key] = action
        if self._request_id is None:
            self._requests.run(self._pass_barrier)

    def cancel(self, key: Hashable) -> None:
        self._covered.pop(key, None)
        self._next.pop(key, None)

    def on_timer(self, now_ms: int) -> None:  # noqa: ARG002
        if self._request_id is not None:
            self._requests.drop(self._request_id)
            self._covered, self._next = self._covered | self._next, {}
            self._release()

    def _pass_barrier(self, runner: Runner) -> Script:
        self._covered, self._next = self._next, {}
        self._request_id = runner.request(METADATA_GROUP)
        self._timers.after(WAIT_MS_MAX, self)
        self._node.barrier(self._request_id)
        yield
        self._timers.drop(self)
        self._release()

    def _release(self) -> None:
        released, self._covered, self._request_id = self._covered, {}, None
        if self._next:
            self._requests.run(self._pass_barrier)
        for action in released.values():
            action()
