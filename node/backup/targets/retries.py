"""Repeats a request to a store until its outage is over, with backoff and a line that says what is waited for."""

import random
import time
from collections.abc import Callable

from cluster.backoff import Backoff
from node.backup.errors import BackupError

OUTAGE_S_MAX = 600.0
"""A node waits longer than this for the client of its backup."""
BACKOFF_MS_MIN = 100
BACKOFF_MS_MAX = 10_000
REPORT_INTERVAL_S = 10.0
CLEANUP_ATTEMPTS_MAX = 3


class TransientFailure(BackupError):
    """The same request may succeed later. `has_advanced`: this attempt got further than all before it."""

    has_advanced = False


class UnknownHost(TransientFailure):
    """It is a mistake in the address, unless the host has answered before."""


class Retries:
    """`attempts_max` bounds the attempts of each request. Without it, `OUTAGE_S_MAX` bounds the time.

    One thread at a time may use it.
    """

    def __init__(self, note: Callable[[str], None], attempts_max: int | None) -> None:
        self._report_wait = note
        self._attempts_max = attempts_max
        self._has_answered = False
        self._request_began_at: float | None = None
        self._reported_at: float | None = None

    def for_cleanup(self) -> Retries:
        """For tidying up, which is not worth a wait."""
        return Retries(lambda _: None, min(CLEANUP_ATTEMPTS_MAX, self._attempts_max or CLEANUP_ATTEMPTS_MAX))

    def run[T](self, attempt: Callable[[], T]) -> T:
        """Raises BackupError, but never TransientFailure. A request that an attempt makes shares the attempt's time."""
        if self._request_began_at is not None:
            return self._repeat(attempt, self._request_began_at)
        began = self._request_began_at = time.monotonic()
        try:
            result = self._repeat(attempt, began)
        finally:
            self._request_began_at = None
        waited_s = time.monotonic() - began
        if self._reported_at is not None and self._reported_at >= began and waited_s >= REPORT_INTERVAL_S:
            self._report_wait(f"the store answers again after {waited_s:.0f} s: going on")
        return result

    def _repeat[T](self, attempt: Callable[[], T], began: float) -> T:
        attempts, backoff = 0, Backoff(BACKOFF_MS_MIN, BACKOFF_MS_MAX)
        while True:
            attempts += 1
            try:
                result = attempt()
            except TransientFailure as error:
                now = time.monotonic()
                if error.has_advanced:
                    began = now
                    backoff.reset()
                self._raise_if_exhausted(error, attempts, now - began)
                if self._reported_at is None or now - self._reported_at >= REPORT_INTERVAL_S:
                    self._reported_at = now
                    self._report_wait(
                        f"{error}; trying again ({self._describe_budget_used(attempts, now - began)})"
                    )
            else:
                self._has_answered = True
                return result
            time.sleep(backoff.grow() / 1000 * random.uniform(0.5, 1))  # noqa: S311  # jitter

    def _raise_if_exhausted(self, error: TransientFailure, attempts: int, waited_s: float) -> None:
        if isinstance(error, UnknownHost) and not self._has_answered:
            raise BackupError(f"{error}: see AWS_ENDPOINT_URL and AWS_REGION") from error
        if attempts == self._attempts_max or (self._attempts_max is None and waited_s >= OUTAGE_S_MAX):
            spent = f"{attempts} attempt{'s' * (attempts != 1)} in {waited_s:.0f} s"
            raise BackupError(f"{error}; gave up after {spent} (see AWS_MAX_ATTEMPTS)") from error

    def _describe_budget_used(self, attempts: int, waited_s: float) -> str:
        if self._attempts_max is None:
            return f"waited {waited_s:.0f} of at most {OUTAGE_S_MAX:.0f} s"
        return f"{attempts} of {self._attempts_max} attempts have failed"
