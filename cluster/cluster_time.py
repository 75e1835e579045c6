"""Time: of this process, of the cluster, and in the log of a group. Pure: a shell reads the real clock.

Every envelope carries the clock of its sender. The time of the cluster is the time that a majority of the clocks has
reached, just as an entry is committed when a majority has it (`Clock`). A leader stamps each entry with this time,
and delays and times to live end by these stamps (`LogTime`). So one wrong clock changes nothing, whichever node
leads.

A majority of the clocks may be wrong as well, and so may the clock of a single node. When these clocks are right
again, the log is ahead of them. The time of the log cannot go back. It must not stand still either, because delays
would stand still with it. So it is slewed: it runs a little slower than the clocks until they have caught up.
"""

from collections.abc import Mapping

TICK_MS = 50
"""The period of the ticks that drive a core."""
SKEW_TOLERANCE_MS = 1_000
"""Clocks that differ by no more count as equal: an envelope takes time to arrive, and nodes pause now and then."""
SAMPLE_AGE_MS_MAX = 5_000
"""A peer's clock counts for this long after its last envelope."""
SLEW_DIVISOR = 50
"""A time that is corrected runs too fast or too slow by one part in so many, and so do the delivery rates of queues.
A process's clock and a log can be slewed at once, and together they must stay within 5 %."""


class Clock:
    """The time as one node knows it; all groups of the node share it.

    Attributes:
        now_ms: milliseconds since the epoch, by the clock of this process. It never falls, and measures how long
            something takes.
        ts: the cluster's time, in the same unit. It falls when the node learns that its own clock is ahead.
        ahead_ms: how far the own clock is ahead of the cluster's time (negative: behind); 0 while they agree.
        ahead_since_ms: `now_ms` when the two times began to differ.
        run_ms: how long the process has run, without the times when it stood still.
        ticks: how many this node has had.
        is_verified: `ts` was compared with the clock of another node, or there is none to compare with.
        is_serving: the node can serve clients.
        interruptions: it grows whenever time has passed in which the node could not, or `ts` has leapt ahead.
    """

    __slots__ = (
        "_has_peer_sample",
        "_is_skewed",
        "_majority",
        "_node_names",
        "_own_name",
        "_peer_offsets",
        "_unread_samples",
        "ahead_ms",
        "ahead_since_ms",
        "interruptions",
        "is_serving",
        "is_verified",
        "now_ms",
        "run_ms",
        "ticks",
        "ts",
    )

    def __init__(self, now_ms: int = 0, nodes: int = 1) -> None:
        self.now_ms = self.ts = now_ms
        self.ahead_ms = self.ahead_since_ms = self.run_ms = self.ticks = 0
        self.is_serving, self.interruptions = True, 0
        self._majority = nodes // 2 + 1
        self._node_names: Mapping[int, str] = {}
        self._own_name = ""
        # The last sample of each node's clock; the next `advance` compares it.
        self._unread_samples: dict[int, int] = {}
        self._has_peer_sample, self.is_verified = False, self._majority == 1
        self._is_skewed = False  # whether clocks differ; if not, there is nothing to compare
        # By node: how far its clock is ahead of this one, and when that was found.
        self._peer_offsets: dict[int, tuple[int, int]] = {}

    def set_nodes(self, count: int, node_names: Mapping[int, str], own: int) -> None:
        """`node_names`: by member. The processes of a node read one clock, which counts once."""
        self._majority = count // 2 + 1
        self.is_verified = self._has_peer_sample or self._majority == 1
        self._node_names, self._own_name = node_names, node_names.get(own, "")

    def observe(self, node: int, clock_ms: int) -> None:
        """The clock of another node showed `clock_ms` a moment ago."""
        self._unread_samples[node] = clock_ms

    def advance(self, now_ms: int) -> None:
        """The clock of this process shows `now_ms`."""
        passed_ms, self.now_ms = now_ms - self.now_ms, now_ms
        if passed_ms > SKEW_TOLERANCE_MS and self._majority > 1:
            # The node stood still, or its clock jumped. The other clocks will show which. Until then the cluster's time
            # stands still.
            self._peer_offsets.clear()
            self._is_skewed = True
            self._set_skew(self.ahead_ms + passed_ms)
        else:
            self.run_ms += passed_ms
        if self._unread_samples:
            # The clocks are compared here and not when the envelopes come: after a pause, `now_ms` is old then, and
            # every other clock would seem ahead.
            for node, clock_ms in self._unread_samples.items():
                ahead_ms = clock_ms - now_ms
                self._peer_offsets[node] = (ahead_ms, now_ms)
                if not self._has_peer_sample and self._node_names.get(node) != self._own_name:
                    self._has_peer_sample = self.is_verified = True
                if not -SKEW_TOLERANCE_MS <= ahead_ms <= SKEW_TOLERANCE_MS:
                    self._is_skewed = True
            self._unread_samples.clear()
            if self._is_skewed:
                self._update_skew()
        self.ts = now_ms - self.ahead_ms

    def _update_skew(self) -> None:
        """Find the time that a majority of the clocks has reached.

        If fewer clocks are known, take the time that all of these have reached. That may be too early, but a log that
        is behind catches up at once.
        """
        oldest_ms = self.now_ms - SAMPLE_AGE_MS_MAX
        by_node = {
            self._node_names.get(member, member): ahead_ms
            for member, (ahead_ms, at_ms) in self._peer_offsets.items()
            if at_ms >= oldest_ms
        }
        clocks = sorted((by_node | {self._own_name: 0}).values())
        if len(clocks) == 1 < self._majority:  # it hears only its own processes, which tell it nothing
            return
        reached = clocks[max(0, len(clocks) - self._majority)]
        # Without hysteresis, a clock at the threshold would make its logs leap by a second and wait, again and again.
        close_ms = SKEW_TOLERANCE_MS // 2 if self.ahead_ms else SKEW_TOLERANCE_MS
        self._set_skew(-reached if abs(reached) > close_ms else 0)
        self._is_skewed = bool(self.ahead_ms) or max(clocks[-1], -clocks[0]) > SKEW_TOLERANCE_MS

    def _set_skew(self, ahead_ms: int) -> None:
        if ahead_ms and not self.ahead_ms:
            self.ahead_since_ms = self.now_ms
        if self.ahead_ms - ahead_ms > SKEW_TOLERANCE_MS:
            self.interruptions += 1
        self.ahead_ms = ahead_ms


class LogTime:
    """The time in the log of one group, as one member knows it.

    Attributes:
        last_ts: time of the newest entry. No later entry gets an earlier time.
        lead_ms: how far the log was ahead of the cluster's time when this node noticed it; 0: it is not ahead.
    """

    __slots__ = ("_clock", "_slew_start_run_ms", "_slew_start_ts", "last_ts", "lead_ms")

    def __init__(self, clock: Clock, last_ts: int = 0) -> None:
        self._clock = clock
        self.last_ts = last_ts
        self.lead_ms = 0
        # The log's time when it was found ahead, and `Clock.run_ms` then.
        self._slew_start_ts = self._slew_start_run_ms = 0

    def now(self) -> int:
        """The time that a new entry would get. Call it now and then, to notice early that the log is ahead."""
        clock = self._clock
        # The only voter of a shard leads it without hearing anybody.
        if not clock.is_verified:
            return self.last_ts
        ts = clock.ts
        if self.lead_ms:
            passed_ms = (clock.run_ms - self._slew_start_run_ms) * (SLEW_DIVISOR - 1) // SLEW_DIVISOR
            # The lead never grows, however fast the clock of this node runs.
            ts = max(ts, min(self._slew_start_ts + passed_ms, ts + self.lead_ms))
            if ts == clock.ts:
                self.lead_ms = 0
        if self.last_ts - ts > SKEW_TOLERANCE_MS:
            self._slew_start_ts, self._slew_start_run_ms = self.last_ts, clock.run_ms
            self.lead_ms = self.last_ts - clock.ts
        return ts if ts > self.last_ts else self.last_ts

    def stamp(self) -> int:
        self.last_ts = ts = self.now()
        return ts
