"""The token bucket behind every rate limit: of publishes, of deliveries, of logins, and of the bytes of snapshots."""

from fractions import Fraction
from typing import NamedTuple

UNLIMITED = 1 << 62
"""As a rate, or as a debt."""


class TokenBucket:
    """Refills at `per_s` tokens a second, and holds the tokens of `burst_ms` at most. It starts full.

    It may be overdrawn, because a caller often learns the cost only after the work. The whole state is the time at
    which the balance is zero (as in GCRA), so nothing has to refill it. The caller passes the time.
    """

    __slots__ = ("_burst_ms", "_empty_at_us", "per_s")

    def __init__(self, per_s: int | Fraction, burst_ms: int) -> None:
        self.per_s = per_s
        self._burst_ms = burst_ms
        self._empty_at_us = -UNLIMITED

    def take(self, count: int, now_ms: int, debt_ms_max: int = UNLIMITED) -> int:
        """Take tokens, and return in how many ms the debt is repaid; 0: there is none. Debt over the cap is waived."""
        zero_us = max(self._empty_at_us, (now_ms - self._burst_ms) * 1000) + count * 1_000_000 // self.per_s
        self._empty_at_us = min(zero_us, (now_ms + debt_ms_max) * 1000)
        return max(self._empty_at_us // 1000 - now_ms, 0)

    def has_refilled(self, count: int, at_ms: int) -> bool:
        """Whether by `at_ms` the debt is repaid and `count` more tokens have accrued, the burst limit aside."""
        return self._empty_at_us + count * 1_000_000 // self.per_s <= at_ms * 1000


class Rate(NamedTuple):
    """The same bucket for a caller who stores the states of many, and overdraws by one token at most.

    A state is the time from which a token may be taken. Times are in ns, and a token may take days.
    """

    interval_ns: int
    burst_ns: int

    def available(self, state: int, now_ns: int) -> int:
        return min(now_ns - state, self.burst_ns) // self.interval_ns + 1

    def after(self, state: int, count: int, now_ns: int) -> int:
        """The state when `count` tokens are taken."""
        return max(state, now_ns - self.burst_ns) + count * self.interval_ns
