"""Whether this node makes progress: how long its writes take, and how far its event loop falls behind.

A node that answers its peers may still hold up all that depends on it. It measures both delays itself, and compares
them with those that a majority reports. If it is much slower for a while, it is `DEGRADED` and leads nothing. If its
delays are also too long for clients, it is `STALLED` and has none. Where a majority is as slow, no other node would do
better, so there is only an alarm. The same holds for the last node that is not stalled.

Invariant: a state ends only when the delay has been short for a while. Neither one quick write nor the trouble of
another node ends it, so it does not flap.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from operator import sub

from cluster.backoff import Backoff
from cluster.cluster_time import TICK_MS
from cluster.membership.failure_detector import CONTACT_TIMEOUT_DIVISOR
from cluster.replication.envelope import Health
from cluster.timeouts import SESSION_GRACE_MS_MIN

LATE_MS = 500
"""A write or a pause that takes so long is late."""
PAUSE_MS_MAX = 2 * LATE_MS
"""If turns and ticks are further apart, this process was paused. Then the silence of others proves nothing."""
assert SESSION_GRACE_MS_MIN // CONTACT_TIMEOUT_DIVISOR + PAUSE_MS_MAX <= SESSION_GRACE_MS_MIN, (
    "even after an unnoticed pause, a lease lapses before a leader ends the node's sessions"
)
OUTLIER_FACTOR = 4
"""A node yields only to a majority that is so many times quicker."""
DEGRADED_MS = 4 * LATE_MS
"""An outlier gives up its leaderships when it has been late for so long."""
RECOVERY_MS = 5_000
"""A state ends after so long without lateness. Reports name the longest delay for as long."""
RECOVERY_MS_MAX = 16 * RECOVERY_MS
"""A state that comes back within this time lasts twice as long as before, up to this. Otherwise a node that is slow
only under load would get its load back, and lose it again, every few seconds."""
DISK_PROBE_MS = 500
"""While a disk is in doubt, an idle node writes so often."""
BUSY_CPU_DIVISOR = 4
"""A process that has the processor for one part in so many of the time is busy, not starved."""
SATURATED_CPU_SHARE = 0.8
"""A process that uses or awaits the processor for this share of the time is the cause of its own backlog."""
SMOOTHING_MS = 1_000
LOADED_CPU_SHARE = 0.5
"""A process that wants the processor for this share of the time shows how much of it it can get."""
CPU_SHARE_TTL_MS = 30_000
"""That is remembered for so long. A node with a small share is quick only until it gets the clients of another."""
LOOP_PASS_CPU_MS = 100
"""The processor time of one pass of the event loop under load."""


@dataclass(slots=True)
class _LeakyBucket:
    """A leaky bucket of late time: on when it is full, and off when it is empty."""

    size_ms: int
    level_ms: float = 0
    is_on: bool = False
    recovery: Backoff = field(default_factory=lambda: Backoff(RECOVERY_MS, RECOVERY_MS_MAX))
    off_ms: int = RECOVERY_MS_MAX

    def fill(self, step_ms: int) -> None:
        """One pause does not fill it, however long: that may be the migration of a virtual machine."""
        self.level_ms = min(self.size_ms, self.level_ms + min(step_ms, self.size_ms * 3 // 5))
        if self.level_ms == self.size_ms and not self.is_on:
            if self.off_ms >= RECOVERY_MS_MAX:
                self.recovery.reset()
            self.recovery.grow()
            self.is_on, self.off_ms = True, 0

    def leak(self, step_ms: int) -> None:
        leaked_ms = step_ms * self.size_ms / (self.recovery.delay_ms if self.is_on else RECOVERY_MS)
        self.level_ms = max(0, self.level_ms - leaked_ms)
        self.is_on = self.is_on and self.level_ms > 0
        self.off_ms = 0 if self.is_on else self.off_ms + step_ms


class _Peak:
    """The longest recent delay; 0 if none was long enough to matter in a comparison."""

    def __init__(self) -> None:
        self.ms = self._run_ms = 0
        self._peaks: deque[tuple[int, int]] = deque()  # (`_run_ms`, delay); the delays descend

    def observe(self, delay_ms: int, *, step_ms: int) -> None:
        self._run_ms += step_ms
        peaks = self._peaks
        while peaks and self._run_ms - peaks[0][0] > RECOVERY_MS:
            peaks.popleft()
        if delay_ms * OUTLIER_FACTOR >= LATE_MS:
            while peaks and peaks[-1][1] <= delay_ms:
                peaks.pop()
            peaks.append((self._run_ms, delay_ms))
        self.ms = peaks[0][1] if peaks else 0


class _DelayMonitor:
    """One kind of delay, and the states that follow from it. `cause` names it in reports."""

    def __init__(self, cause: Health, grace_ms: int) -> None:
        self._cause = cause
        self._degraded_bucket = _LeakyBucket(DEGRADED_MS)
        self._stalled_bucket = _LeakyBucket(max(grace_ms - PAUSE_MS_MAX, 2 * DEGRADED_MS))
        self._alarm_bucket = _LeakyBucket(2 * max(grace_ms, RECOVERY_MS))

    @property
    def is_in_doubt(self) -> bool:
        return bool(self._degraded_bucket.level_ms or self._alarm_bucket.level_ms)

    @property
    def health(self) -> Health:
        if self._stalled_bucket.is_on:
            return self._cause | Health.DEGRADED | Health.STALLED
        if self._degraded_bucket.is_on:
            return self._cause | Health.DEGRADED
        return self._cause if self._alarm_bucket.is_on else Health(0)

    def observe(self, delay_ms: int, *, step_ms: int, usual_ms: Callable[[], int | None]) -> None:
        usual = usual_ms() if delay_ms >= LATE_MS else None
        is_outlier = usual is not None and delay_ms >= OUTLIER_FACTOR * usual
        for bucket, late_ms, may_fill in (
            (self._degraded_bucket, LATE_MS, is_outlier),
            (self._stalled_bucket, PAUSE_MS_MAX, is_outlier),
            (self._alarm_bucket, LATE_MS, True),
        ):
            if delay_ms < late_ms:
                bucket.leak(step_ms)
            elif may_fill:
                bucket.fill(step_ms)
            elif usual is not None and not bucket.is_on:
                bucket.leak(step_ms)  # otherwise the quick moments of equally slow peers would add up


class StallDetector:
    """It samples at ticks, so it costs a turn nothing.

    Args:
        usual_ms: the delay within which a majority works without this node; None: there is no such majority.
        processor_ms: the processor time that this process has used, and that it has waited for.

    Attributes:
        write_wait_ms: for how long a write has been in flight, without the pauses of this process.
        ticked_ms: the time of the last tick. Set it in place of a `tick` that is punctual and has nothing to time.
        timed_write_turn: the one whose write is being timed; 0: none.
        write_peak, pause_peak: for the reports. A pause counts there even if the process was busy in it.
        processor_share: the part of a core that the process has lately got when it wanted one.
    """

    def __init__(
        self,
        grace_ms: int,
        *,
        usual_ms: Callable[[], int | None],
        processor_ms: Callable[[], tuple[int, int]],
    ) -> None:
        self._majority_delay_ms = usual_ms
        self._processor_ms = processor_ms
        self.disk = _DelayMonitor(Health.SLOW_DISK, grace_ms)
        self.loop = _DelayMonitor(Health.STARVED, grace_ms)
        self.write_peak, self.pause_peak = _Peak(), _Peak()
        self.processor_share = 1.0
        self._share_measured_ms = 0  # when that was measured
        self.health = Health(0)
        self.write_wait_ms = self.ticked_ms = 0
        self.timed_write_turn = 0
        self._durable_turn = 0
        self._last_write_took_ms = 0  # of the last write
        self._disk_idle_ms = self._behind_ms = 0
        self._last_tick_times: tuple[int, int, int] | None = None  # the time, and `processor_ms` then
        self._cpu_used_share = self._cpu_wait_share = 0.0  # as shares of the recent time

    def tick(self, now_ms: int, *, written: int, durable: int, backlog_ms: int, is_behind: bool) -> None:
        """Args:
        written, durable: the last turn that had a write, and the last that is durable.
        backlog_ms: the age of the envelopes that this node reads.
        is_behind: the last turn has left work of the groups for the next.
        """
        ticked = (now_ms, *self._processor_ms())
        before, self._last_tick_times = self._last_tick_times or ticked, ticked
        step_ms, used_ms, waited_ms = map(sub, ticked, before)
        rested_ms, self.ticked_ms = max(0, self.ticked_ms - before[0]), now_ms
        self._behind_ms = self._behind_ms + step_ms if is_behind else 0
        # Such work counts only as far as a lack of processor time explains it. Any node would be behind with the rest.
        backlog_ms = max(backlog_ms, min(self._behind_ms, 2 * self.expected_cpu_wait_ms))
        self._time_loop(step_ms, rested_ms, used_ms=used_ms, waited_ms=waited_ms, backlog_ms=backlog_ms)
        # During a pause, the end of a write goes unnoticed. That is not the fault of the disk.
        step_ms = rested_ms + min(step_ms - rested_ms, 2 * TICK_MS)
        self._time_write(step_ms, written=written, durable=durable)
        self.disk.observe(
            max(self.write_wait_ms, self._last_write_took_ms),
            step_ms=step_ms,
            usual_ms=self._majority_delay_ms,
        )
        self.write_peak.observe(max(self.write_wait_ms, self._last_write_took_ms), step_ms=step_ms)
        if self.health or self.is_in_doubt:
            self.health = self.disk.health | self.loop.health

    @property
    def is_in_doubt(self) -> bool:
        return self.disk.is_in_doubt or self.loop.is_in_doubt

    @property
    def is_saturated(self) -> bool:
        return self._cpu_used_share + self._cpu_wait_share >= SATURATED_CPU_SHARE

    @property
    def expected_cpu_wait_ms(self) -> int:
        """How long a pass under load waits for the processor."""
        return round(LOOP_PASS_CPU_MS / self.processor_share) - LOOP_PASS_CPU_MS

    def _time_loop(
        self, step_ms: int, rested_ms: int, *, used_ms: int, waited_ms: int, backlog_ms: int
    ) -> None:
        """A process that gets too little processor time has long pauses, or short ones and a growing backlog."""
        span_ms = max(step_ms, SMOOTHING_MS)
        self._cpu_used_share += (used_ms - self._cpu_used_share * step_ms) / span_ms
        self._cpu_wait_share += (waited_ms - self._cpu_wait_share * step_ms) / span_ms
        gap_ms = step_ms - rested_ms
        pause_ms = 0 if used_ms * BUSY_CPU_DIVISOR >= gap_ms else gap_ms - TICK_MS
        delay_ms = max(pause_ms, backlog_ms if self.is_saturated else 0)
        self._measure_cpu_share()
        self.pause_peak.observe(max(delay_ms, gap_ms - TICK_MS, self.expected_cpu_wait_ms), step_ms=step_ms)
        # The load of a busy node would overwhelm the next one, too.
        may_yield = pause_ms >= LATE_MS or self._cpu_used_share * BUSY_CPU_DIVISOR < 1
        self.loop.observe(
            delay_ms, step_ms=step_ms, usual_ms=self._majority_delay_ms if may_yield else lambda: None
        )

    def _measure_cpu_share(self) -> None:
        if self._cpu_used_share + self._cpu_wait_share >= LOADED_CPU_SHARE:
            self.processor_share = max(
                self._cpu_used_share / (self._cpu_used_share + self._cpu_wait_share), 0.01
            )
            self._share_measured_ms = self.ticked_ms
        elif self.ticked_ms - self._share_measured_ms > CPU_SHARE_TTL_MS:
            self.processor_share = 1.0

    def _time_write(self, step_ms: int, *, written: int, durable: int) -> None:
        if self.timed_write_turn > durable:
            self.write_wait_ms += step_ms
        else:
            if durable > self._durable_turn:
                self._last_write_took_ms = self.write_wait_ms
            self.timed_write_turn, self.write_wait_ms = written if written > durable else 0, 0
        self._disk_idle_ms = self._disk_idle_ms + step_ms if written <= durable == self._durable_turn else 0
        self._durable_turn = durable

    def wants_probe_write(self, *, is_compared: bool) -> bool:
        """Whether to write although there is nothing to store: only a write shows how a disk is.

        `is_compared`: the disk of a peer is late, and that peer needs to know whether this one is better.
        """
        return self._disk_idle_ms >= DISK_PROBE_MS and (is_compared or self.disk.is_in_doubt)
