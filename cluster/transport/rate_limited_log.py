"""Warnings about other machines, limited in number so that no other machine can fill the log."""

import logging
import time
from collections.abc import Callable

PERIOD_S = 600.0
"""A warning is not repeated within this time."""
WARNINGS_MAX = 20
"""Warnings in one period. Further ones are only counted."""


class RateLimitedLog:
    """Gives each warning once in a period, and only a limited number of them.

    Args:
        logger: gets the warnings.
        now_s: a clock that never falls.
    """

    def __init__(self, logger: logging.Logger, now_s: Callable[[], float] = time.monotonic) -> None:
        self._logger = logger
        self._now_s = now_s
        self._began_s = now_s()
        self._said: set[str] = set()
        self._left_out = 0

    def warn(self, subject: str, text: str) -> None:
        """Warn, unless this period has had the same warning. Args: subject: what makes two warnings the same."""
        now_s = self._now_s()
        if now_s - self._began_s >= PERIOD_S:
            if self._left_out:
                self._logger.warning("%d more warnings like the ones before were left out", self._left_out)
            self._began_s, self._left_out = now_s, 0
            self._said.clear()
        if subject in self._said:
            return
        if len(self._said) >= WARNINGS_MAX:
            self._left_out += 1
            return
        self._said.add(subject)
        self._logger.warning("%s", text)
