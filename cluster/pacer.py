"""Shares the event loop of a busy node among its peers, its turns and its clients.

By itself, one pass of the loop serves every socket that is ready, but only one envelope of each peer. So a node with
thousands of active clients would hear its peers ever later, until they take each other for dead.

In each pass, new work for clients gets one slice of time, and work that had to wait gets another. So a quiet client
overtakes a crowd. If the envelopes of the peers are old after a long pass, the node reads them all before it goes on.

It also does so while many groups have rounds under way. Otherwise each envelope would cause a turn, and each turn new
envelopes, so that a backlog of small ones would last as long as the load.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from time import perf_counter
from typing import Final

TIME_SLICE_S_MIN: Final = 0.02
TIME_SLICE_S_MAX: Final = 0.1
"""A slice is as long as the last turn, within these bounds. Otherwise a slow node would do little else than turns."""
BACKLOG_MS_MAX: Final = 100
"""Behind an envelope that is older when it is read, more are likely to wait."""
CATCH_UP_S_MAX: Final = 0.25
POLL_S: Final = 0.001
QUIET_POLLS: Final = 2
"""After so many without an envelope, none waits. A thread of gRPC brings them, and it may have missed one poll."""
BUSY_GROUPS_MIN: Final = 4
"""Fewer cause no backlog, because each pipeline waits for its own round."""
BUSY_CHECK_S_MIN: Final = 0.001
BUSY_CHECK_S_MAX: Final = 0.064
"""The work between two looks for busy groups. It doubles unless a look leads to a wait that brings an envelope."""

PacedCall = Callable[[], None]


class Pacer:
    """`backlog_ms` tells how old the envelopes of the peers are when this node reads them.

    `busy_groups` tells how many groups have a round under way.

    Attributes:
        left_s: of this pass's slice. While it is positive, serve a client and subtract the time. Otherwise `defer`.
        waiting: the deferred steps, oldest first.
        is_catching_up: only the peers are served. A turn waits in `call_after_peers`.
        quiet_polls: set it to 0 with each envelope.
    """

    def __init__(
        self, backlog_ms: Callable[[], int] = lambda: 0, busy_groups: Callable[[], int] = lambda: 0
    ) -> None:
        self._backlog_ms = backlog_ms
        self._count_busy_groups = busy_groups
        self._worked_s, self._busy_check_after_s = 0.0, BUSY_CHECK_S_MIN
        self.left_s = self._slice_s = TIME_SLICE_S_MIN
        self.waiting: deque[PacedCall] = deque()
        self.is_catching_up = False
        self.quiet_polls = 0
        self._calls_after_peers: list[PacedCall] = []
        self._has_run_deferred = False  # deferred steps, since the last turn

    def run(self, step: PacedCall) -> None:
        """Take a step for a client now, or in a later pass."""
        if self.left_s > 0:
            began_s = perf_counter()
            step()
            self.left_s -= perf_counter() - began_s
        else:
            self.defer(step)

    def defer(self, step: PacedCall) -> None:
        """Take a step in a later pass, behind those that wait already."""
        if not self.waiting:
            asyncio.get_running_loop().call_soon(self._run_waiting)
        self.waiting.append(step)

    def call_after_peers(self, step: PacedCall) -> None:
        self._calls_after_peers.append(step)

    def end_turn(self, spent_s: float) -> None:
        pass_s = spent_s + self._slice_s - self.left_s
        self._worked_s += pass_s
        if pass_s < TIME_SLICE_S_MIN and not self._has_run_deferred:
            self.left_s = self._slice_s = TIME_SLICE_S_MIN
        else:
            self._has_run_deferred = False
            self.left_s = self._slice_s = min(max(spent_s, TIME_SLICE_S_MIN), TIME_SLICE_S_MAX)
            if self._backlog_ms() > BACKLOG_MS_MAX:
                self._catch_up(min(spent_s + self._slice_s, CATCH_UP_S_MAX), quiet_polls=0)
                return
        if self._worked_s >= self._busy_check_after_s:
            worked_s, self._worked_s = self._worked_s, 0.0
            self._busy_check_after_s = min(2 * self._busy_check_after_s, BUSY_CHECK_S_MAX)
            if self._count_busy_groups() >= BUSY_GROUPS_MIN:
                self._catch_up(min(2 * worked_s, TIME_SLICE_S_MIN), quiet_polls=QUIET_POLLS)

    def _catch_up(self, time_s_max: float, *, quiet_polls: int) -> None:
        self.is_catching_up, self.quiet_polls = True, quiet_polls
        asyncio.get_running_loop().call_later(POLL_S, self._poll_peers, perf_counter() + time_s_max)

    def _poll_peers(self, ends_s: float) -> None:
        loop = asyncio.get_running_loop()
        if not self.quiet_polls:
            self._busy_check_after_s = BUSY_CHECK_S_MIN
        if self.quiet_polls < QUIET_POLLS and perf_counter() < ends_s:
            self.quiet_polls += 1
            loop.call_later(POLL_S, self._poll_peers, ends_s)
            return
        self.is_catching_up = False
        # The turn comes last: it may begin the next wait, and the clients would never be served.
        for step in sorted(self._calls_after_peers, key=lambda step: step != self._run_waiting):
            loop.call_soon(step)
        self._calls_after_peers.clear()

    def _run_waiting(self) -> None:
        """Invariant: this is scheduled once while steps wait. So a step leaves them only when it has ended."""
        if self.is_catching_up:
            self.call_after_peers(self._run_waiting)
            return
        waiting, ends_s = self.waiting, perf_counter() + self._slice_s
        try:
            while waiting and perf_counter() < ends_s:
                try:
                    waiting[0]()
                finally:
                    waiting.popleft()
        finally:
            self.left_s, self._has_run_deferred = self._slice_s, True
            if waiting:
                asyncio.get_running_loop().call_soon(self._run_waiting)
