"""Shares the event loop of a busy node among its peers, its turns and its clients.

By itself, one pass of the loop serves every socket that is ready, but only one envelope of each peer. So a node with
thousands of active clients would hear its peers ever later, until they take each other for dead.

In each pass, new work for clients gets one slice of time, and work that had to wait gets another. So a quiet client
overtakes a crowd. If the envelopes of the peers are old after a long pass, the node reads them all before it goes on.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

SLICE_S_MIN: Final = 0.02
SLICE_S_MAX: Final = 0.1
"""A slice is as long as the last turn, within these bounds. Otherwise a slow node would do little else than turns."""
BACKLOG_MS_MAX: Final = 100
"""Behind an envelope that is older when it is read, more are likely to wait."""
CATCH_UP_S_MAX: Final = 0.25
POLL_S: Final = 0.001
QUIET_POLLS: Final = 2
"""After so many without an envelope, none waits. A thread of gRPC brings them, and it may have missed one poll."""

Step = Callable[[], None]


class Pacer:
    """`backlog_ms` tells how old the envelopes of the peers are when this node reads them.

    Attributes:
        left_s: of this pass's slice. While it is positive, serve a client and subtract the time. Otherwise `defer`.
        waiting: the deferred steps, oldest first.
        is_catching_up: only the peers are served. A turn waits in `after_peers`.
        quiet_polls: set it to 0 with each envelope.
    """

    def __init__(self, backlog_ms: Callable[[], int] = lambda: 0) -> None:
        self._backlog_ms = backlog_ms
        self.left_s = self._slice_s = SLICE_S_MIN
        self.waiting: deque[Step] = deque()
        self.is_catching_up = False
        self.quiet_polls = 0
        self._after_peers: list[Step] = []
        self._has_served = False  # deferred steps, since the last turn

    def run(self, step: Step) -> None:
        """Take a step for a client now, or in a later pass."""
        if self.left_s > 0:
            began_s = perf_counter()
            step()
            self.left_s -= perf_counter() - began_s
        else:
            self.defer(step)

    def defer(self, step: Step) -> None:
        """Take a step in a later pass, behind those that wait already."""
        if not self.waiting:
            asyncio.get_running_loop().call_soon(self._serve)
        self.waiting.append(step)

    def after_peers(self, step: Step) -> None:
        self._after_peers.append(step)

    def end_turn(self, spent_s: float) -> None:
        if spent_s + self._slice_s - self.left_s < SLICE_S_MIN and not self._has_served:
            self.left_s = self._slice_s = SLICE_S_MIN
            return
        self._has_served = False
        self.left_s = self._slice_s = min(max(spent_s, SLICE_S_MIN), SLICE_S_MAX)
        if self._backlog_ms() > BACKLOG_MS_MAX:
            self.is_catching_up, self.quiet_polls = True, 0
            ends_s = perf_counter() + min(spent_s + self._slice_s, CATCH_UP_S_MAX)
            asyncio.get_running_loop().call_later(POLL_S, self._poll_peers, ends_s)

    def _poll_peers(self, ends_s: float) -> None:
        loop = asyncio.get_running_loop()
        if self.quiet_polls < QUIET_POLLS and perf_counter() < ends_s:
            self.quiet_polls += 1
            loop.call_later(POLL_S, self._poll_peers, ends_s)
            return
        self.is_catching_up = False
        # The turn comes last: it may begin the next wait, and the clients would never be served.
        for step in sorted(self._after_peers, key=lambda step: step != self._serve):
            loop.call_soon(step)
        self._after_peers.clear()

    def _serve(self) -> None:
        """Invariant: this is scheduled once while steps wait. So a step leaves them only when it has ended."""
        if self.is_catching_up:
            self.after_peers(self._serve)
            return
        waiting, ends_s = self.waiting, perf_counter() + self._slice_s
        try:
            while waiting and perf_counter() < ends_s:
                try:
                    waiting[0]()
                finally:
                    waiting.popleft()
        finally:
            self.left_s, self._has_served = self._slice_s, True
            if waiting:
                asyncio.get_running_loop().call_soon(self._serve)
