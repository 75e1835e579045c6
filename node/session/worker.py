"""Work of the node itself: one script at a time does it, and no failure makes it stop or spin."""

from collections.abc import Callable
from functools import partial
from typing import Final

from cluster.backoff import Backoff
from node.session.clients.timers import Timer
from node.session.pending_requests import PendingRequests, Script, Task

RETRY_MS_MIN: Final = 50
RETRY_MS_MAX: Final = 5_000


class Worker:
    """A script that ends by `NoReply` or by a bug begins again after a backoff, so it must be safe to repeat.

    With `repeats=False` the backoff only ends `is_busy`. That is for a caller who looks in each turn what is due.
    """

    __slots__ = ("_backoff", "_requests", "_retries_on_failure", "is_busy")

    def __init__(self, requests: PendingRequests, *, repeats: bool = True) -> None:
        self._requests = requests
        self._retries_on_failure = repeats
        self._backoff = Backoff(RETRY_MS_MIN, RETRY_MS_MAX)
        self.is_busy = False

    def run[*Args](self, script: Callable[[Task, *Args], Script], *args: *Args) -> None:
        """Do nothing while `is_busy`. So a script looks for more work before it returns."""
        if not self.is_busy:
            self.is_busy = True
            self._requests.run(self._work, script, args)

    def _work(self, task: Task, script: Callable[..., Script], args: tuple[object, ...]) -> Script:
        try:
            yield from script(task, *args)
        except Exception:
            self._requests.timers.after(self._backoff.grow(), Timer(partial(self._retry, script, args)))
            raise
        self.is_busy, self._backoff.delay_ms = False, 0

    def _retry(self, script: Callable[..., Script], args: tuple[object, ...]) -> None:
        self.is_busy = False
        if self._retries_on_failure:
            self.run(script, *args)
