"""Work of the node itself: one script at a time does it, and no failure makes it stop or spin."""

from collections.abc import Callable
from functools import partial
from typing import Final

from cluster.backoff import Backoff
from node.limits import NEVER_MS
from node.session.pending_requests import Args, PendingRequests, Runner, Script

RETRY_MS_MIN: Final = 50
RETRY_MS_MAX: Final = 5_000


class Worker:
    """A script that ends by `NoReply` or by a bug begins again after a backoff, so it must be safe to repeat.

    With `repeats=False` the backoff only ends `is_busy`. That is for a caller who looks in each turn what is due.
    """

    __slots__ = ("_backoff", "_repeats", "_requests", "_retry", "is_busy", "timer_due_ms")

    def __init__(self, requests: PendingRequests, *, repeats: bool = True) -> None:
        self._requests = requests
        self._repeats = repeats
        self._backoff = Backoff(RETRY_MS_MIN, RETRY_MS_MAX)
        self._retry: Callable[[], None] | None = None
        self.is_busy = False
        self.timer_due_ms = NEVER_MS

    def run(self, script: Callable[[Runner, *Args], Script], *args: *Args) -> None:
        """Do nothing while `is_busy`. So a script looks for more work before it returns."""
        if not self.is_busy:
            self.is_busy = True
            self._requests.run(self._work, script, args)

    def _work(self, runner: Runner, script: Callable[..., Script], args: tuple[object, ...]) -> Script:
        try:
            yield from script(runner, *args)
        except Exception:
            self._retry = partial(self.run, script, *args) if self._repeats else None
            self._requests.timers.after(self._backoff.grow(), self)
            raise
        self.is_busy, self._backoff.delay_ms = False, 0

    def on_timer(self, _now_ms: int) -> None:
        retry, self._retry, self.is_busy = self._retry, None, False
        if retry is not None:
            retry()
