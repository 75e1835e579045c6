"""Decides whether a copy gains on those who publish to its source, and if not, how fast they may go on.

A copy goes in rounds, each of which sends what has come during the one before. It ends if the rounds shrink. So
publishers who outrun it get half of its rate, and half of that again whenever a round still does not shrink.
"""

from typing import Final

from cluster.backoff import Backoff

GAIN_RATIO: Final = 0.75
"""A copy gains if what comes is at most this share of what it gets done."""
UNTHROTTLE_RATIO: Final = 0.125
"""Below this share, the limit is lifted on trial."""
THROTTLE_MS_MIN: Final = 10_000
THROTTLE_MS_MAX: Final = 3_600_000
"""The least time for which a limit lasts. It doubles with each, or the trials could undo all gains."""
SAMPLE_MS: Final = 500
STUCK_MS_MIN: Final = 2_000
STUCK_MS_MAX: Final = 20_000
"""A copy that has sent nothing for twice as long as usual, within these bounds, limits nobody."""
HALVINGS_MAX: Final = 4
BYTES_PER_S_MIN: Final = 16 << 10


class Convergence:
    """Of one copy. All `sent_bytes` count from its beginning. `rounds_without_progress` have not shrunk."""

    def __init__(self) -> None:
        self.rounds_without_progress = 0
        self._rate_halvings = 0  # 0: there is no limit
        self._rounds_at_this_limit = 0  # have begun since `_rate_halvings` changed
        self._unthrottle_backoff = Backoff(THROTTLE_MS_MIN, THROTTLE_MS_MAX)
        self._round_start = self._sample_start = (0, 0)  # `sent_bytes` and the time at their beginning
        self._last_round_bytes = self._sent_bytes = self._copy_bytes_per_s = 0
        self._last_progress_ms = self._last_sample_span_ms = 0

    def limit(self, now_ms: int) -> int:
        """Bytes a second for all publishers together. 0: there is none."""
        is_stuck = now_ms - self._last_progress_ms > min(
            max(2 * self._last_sample_span_ms, STUCK_MS_MIN), STUCK_MS_MAX
        )
        return (
            0
            if is_stuck or not self._rate_halvings
            else max(self._copy_bytes_per_s >> self._rate_halvings, BYTES_PER_S_MIN)
        )

    def begin_round(self, sent_bytes: int, now_ms: int) -> None:
        self._round_start = self._sample_start = (sent_bytes, now_ms)
        self._sent_bytes = sent_bytes
        self._rounds_at_this_limit += 1

    def observe(self, sent_bytes: int, now_ms: int, *, done: int, added: int) -> None:
        """`done`: of this round's work. `added`: to that of the next, in the same unit."""
        if sent_bytes == self._sent_bytes:
            return
        self._sent_bytes, self._last_progress_ms = sent_bytes, now_ms
        if now_ms - self._sample_start[1] < SAMPLE_MS:
            return
        self._measure_copy_rate(self._sample_start, sent_bytes, now_ms)
        if not self._rate_halvings and added > GAIN_RATIO * done:
            self._halve_publish_limit(now_ms)
        elif (
            added <= UNTHROTTLE_RATIO * done
            and now_ms - self._round_start[1] >= self._unthrottle_backoff.delay_ms
        ):
            self._unthrottle_if_due(now_ms)

    def end_round(self, sent_bytes: int, now_ms: int) -> None:
        """The copy has not caught up."""
        size_bytes = sent_bytes - self._round_start[0]
        if self._sample_start == self._round_start:
            self._measure_copy_rate(self._round_start, sent_bytes, now_ms)
        if 0 < GAIN_RATIO * self._last_round_bytes < size_bytes:
            self.rounds_without_progress += 1
            if (
                not self._rate_halvings or self._rounds_at_this_limit > 1
            ):  # a round's size shows the limit of the one before
                self._halve_publish_limit(now_ms)
        self._last_round_bytes = size_bytes

    def catch_up(self, now_ms: int) -> None:
        """Instead of `end_round`. The limit goes on, because the copy must stay close until it is put to use."""
        self._last_round_bytes = 0
        self._unthrottle_if_due(now_ms)

    def interrupt(self) -> None:
        """The copy waits for something else, so its next round says nothing about its speed."""
        self._last_round_bytes = 0

    def _measure_copy_rate(self, since: tuple[int, int], sent_bytes: int, now_ms: int) -> None:
        self._last_sample_span_ms = max(now_ms - since[1], 1)
        bytes_per_s = (sent_bytes - since[0]) * 1000 // self._last_sample_span_ms
        self._copy_bytes_per_s = (bytes_per_s + (self._copy_bytes_per_s or bytes_per_s)) // 2
        self._sample_start, self._last_progress_ms = (sent_bytes, now_ms), now_ms

    def _halve_publish_limit(self, now_ms: int) -> None:
        if not self._rate_halvings:
            self._unthrottle_backoff.start(now_ms)
        self._rate_halvings, self._rounds_at_this_limit = min(self._rate_halvings + 1, HALVINGS_MAX), 0

    def _unthrottle_if_due(self, now_ms: int) -> None:
        if self._unthrottle_backoff.is_due(now_ms):
            self._rate_halvings = 0
