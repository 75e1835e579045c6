"""Rate limit for warnings that a client or a peer can provoke, so that neither can fill the log."""

import logging
import time
from collections.abc import Callable

WARNINGS_MAX = 20
"""Warnings in one period. Further ones are only counted."""


class RateLimitedLog:
    """Logs at most WARNINGS_MAX warnings a period. The first one of the next period reports how many were suppressed.

    `topic` says what the warnings are about, such as "refused logins". `now_s` is a monotonic clock.
    """

    def __init__(
        self,
        logger: logging.Logger,
        topic: str,
        period_s: float,
        now_s: Callable[[], float] = time.monotonic,
        *,
        level: int = logging.WARNING,
    ) -> None:
        self._logger = logger
        self._level = level
        self._subject = f"{'warnings' if level == logging.WARNING else 'lines'} about {topic}"
        self._period_s = period_s
        self._now_s = now_s
        self._period_ends_s = 0.0
        self._count = 0  # in this period, logged or suppressed
        self._logged_keys: set[str] = set()

    def warn(self, text: str, key: str | None = None, fault: Exception | None = None) -> None:
        """Log a warning if the limit allows it. Warnings with the same `key` are logged once a period."""
        now_s = self._now_s()
        if now_s >= self._period_ends_s:
            if self._count > WARNINGS_MAX:
                self._logger.log(self._level, "suppressed %d %s", self._count - WARNINGS_MAX, self._subject)
            self._period_ends_s, self._count = now_s + self._period_s, 0
            self._logged_keys.clear()
        if key in self._logged_keys:
            return
        self._count += 1
        if self._count <= WARNINGS_MAX:
            self._logger.log(self._level, "%s", text, exc_info=fault)
            if key is not None:
                self._logged_keys.add(key)
        if self._count == WARNINGS_MAX:
            self._logger.log(
                self._level, "suppressing %s for %.0f s", self._subject, self._period_ends_s - now_s
            )
