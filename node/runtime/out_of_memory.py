"""The way back up for a node that has run out of memory: it says so, and holds back links, readers and backfills.

They are what takes memory again by itself after a start. An operator has the HTTP API meanwhile, and is told what held
most. They go on when the node has room, after a time that doubles with each relapse.

A start lasts until the node has replayed its logs, and has neither the memory alarm nor that hold. Until then, it may
swap out what does not fit (start_swap.py). If it runs out all the same, the next start swaps earlier. If that fails
too, swapping does not help, and the node waits for a higher limit, or for the time of the hold.

A process that the kernel kills cannot say anything. So each keeps a note in its data directory. The next one reads
there how much memory it used, whether its alarm was on, and how often the kernel had killed by then. An end that the
kernel has not counted, such as by `kill -9`, says nothing about memory. A clean stop leaves only the use in the note.
"""

import contextlib
import json
import logging
import mmap
import os
import time
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Final

from cluster.replication.group import Group
from node.management.alarms.privacy import read_text
from node.management.finding import Finding, Text
from node.session.flow_control.charges import LINK
from node.session.flow_control.memory_guard import MemoryGuard
from node.storage.crash_marker import count_crashes
from node.system.cgroup import oom_kills
from node.system.memory import Usage, usable_bytes, usage
from node.system.memory_alarm import CLEAR_SHARE

logger = logging.getLogger(__name__)

MARKER_FILE: Final = "warren.memory"
MARKER_BYTES: Final = 4096
"""It is overwritten in place, which needs no free space."""
BALLAST_BYTES: Final = 2 << 20
"""A start keeps so much of RLIMIT_DATA unused, to have room for its note and its restart if it fails."""
HOLD_S_MIN: Final = 30
HOLD_S_MAX: Final = 960
STABLE_S: Final = 600
"""After so long without a hold, an end is no relapse."""
FAILED_STARTS_BEFORE_WAIT: Final = 2
REFRESH_S: Final = 5
"""So often the note gets the kills that this process has survived, and the memory that it uses."""
USAGE_STEP_BYTES: Final = 8 << 20

CAUSE_ALLOCATION_FAILED: Final = "ran out of memory"
CAUSE_MEMORY_ALARM: Final = "ended during a memory alarm, probably killed for its memory"
CAUSE_KILLED: Final = "was probably killed by the kernel for its memory"


@dataclass(slots=True, frozen=True)
class _Marker:
    """`cause` is what an end for lack of memory would mean now, and `ends` how many there were in a row.

    `kills` and `crashes` are those of `oom_kills` and `count_crashes`. `resident_bytes` and `data_bytes` are those of
    `Usage`, with what is swapped.

    `start_bytes` is the memory with which the process starts, and 0 once the start has succeeded. So many
    `failed_starts` in a row have run out of that much memory, or of more.
    """

    kills: dict[str, int] = field(default_factory=dict)
    crashes: int = 0
    cause: str = ""
    holders: Text = field(default_factory=Text)
    ends: int = 0
    start_bytes: int = 0
    failed_starts: int = 0
    resident_bytes: int = 0
    data_bytes: int = 0


class OomRecovery:
    """Reads the note of the last process, and writes that of this one. The callables are replaced in tests.

    Attributes:
        last_usage: of the last process, as far as it is known.
    """

    def __init__(
        self,
        directory: Path,
        *,
        kills: Callable[[], dict[str, int]] = oom_kills,
        usage: Callable[[], Usage] = usage,
        usable_bytes: Callable[[], int] = usable_bytes,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._marker_path, self._clock = directory / MARKER_FILE, clock
        self._kills, self._usage, self._refresh_at_s = kills, usage, 0.0
        last, counts, crashes = self._read(), kills(), 0
        with contextlib.suppress(OSError):
            crashes = count_crashes(directory / "store")
        # A library that lacks memory may abort.
        was_killed, has_crashed = _was_killed(last.kills, counts), crashes > last.crashes
        cause = last.cause or (CAUSE_KILLED if was_killed else "")
        if cause == CAUSE_MEMORY_ALARM and was_killed is False and not has_crashed:
            cause = ""
        has_start_failed = last.start_bytes > 0 and (bool(was_killed) or cause == CAUSE_ALLOCATION_FAILED)
        self._marker = replace(
            last,
            kills=counts,
            crashes=crashes,
            cause="",
            holders=Text(),
            ends=last.ends + 1 if cause else 0,
            failed_starts=last.failed_starts + has_start_failed,
        )
        self.last_usage = Usage(last.resident_bytes, last.data_bytes, 0)
        self._has_start_crashed = last.start_bytes > 0 and has_crashed
        self._hold_s = min(HOLD_S_MIN << min(last.ends, HOLD_S_MAX), HOLD_S_MAX)
        self._usable_bytes = usable_bytes
        self._has_waited = self._is_written = self._is_viable = False
        self._ballast = mmap.mmap(-1, BALLAST_BYTES, mmap.MAP_PRIVATE)
        self._retry_at_s = clock() + self._hold_s
        self._has_replayed: Callable[[], bool] = lambda: False
        self._hold_until_s: float | None = None  # of the hold
        self._last_crash_text: Text | None = None
        if cause:
            relapses = f", {self._marker.ends} times in a row" * (last.ends > 0)
            held = "; most was held by " * bool(last.holders.full) + last.holders
            self._last_crash_text = f"the last process of this node {cause}{relapses}" + held
            logger.warning("%s", self._last_crash_text.full)
        self._follow_limit()
        self.write()

    @property
    def is_starting(self) -> bool:
        return self._marker.start_bytes > 0

    @property
    def has_start_failed(self) -> bool:
        """Whether the last start has run out of as much memory as this one has."""
        return self._marker.failed_starts > 0

    @property
    def swap_share(self) -> float:
        """Of its limit, from which on a start that does not fit swaps."""
        return CLEAR_SHARE * 0.5 ** max(self._marker.failed_starts, self._has_start_crashed)

    @property
    def should_restart(self) -> bool:
        """After `fail`: whether the next process will swap earlier or wait. Without the note, it would spin."""
        return self._has_waited and self._is_written and self.is_starting

    def reason_to_wait(self) -> str | None:
        """Why the node does not open its data yet. Anybody may read it, so it names no queue."""
        if self._follow_limit():
            self.write()
        if self._marker.failed_starts < FAILED_STARTS_BEFORE_WAIT or self._clock() >= self._retry_at_s:
            self._has_waited = True
            return None
        return (
            f"lacks the memory for its data: {self._marker.start_bytes >> 20} MiB are too few, and it cannot swap out "
            "enough to its data directory; give it more memory, or free space on that disk; "
            f"it tries again when its limit rises, or after {self._hold_s} s"
        )

    def serve(self, has_replayed: Callable[[], bool]) -> None:
        """Call this when the node takes clients: the time of the hold counts from then."""
        self._hold_until_s = self._clock() + self._hold_s
        self._has_replayed = has_replayed

    def alarm(self, holders: Callable[[], Text]) -> Finding | None:
        if not self._last_crash_text:
            return None
        problem = self._last_crash_text + "; most is now held by " + holders()
        problem += ". Its links and the work of policies wait, and the readers of streams get one message at a time, "
        problem += f"for {self._hold_s} s and until it has room:"
        return Finding(problem, "pause or delete what holds most, or give the node more memory")

    def poll(self, guard: MemoryGuard, holders: Text | None) -> bool:
        """Call this after each measurement, with `holders` during a memory alarm. True: the note needs a `write`."""
        before, past_s = (
            self._marker,
            -1 if self._hold_until_s is None else self._clock() - self._hold_until_s,
        )
        if self._last_crash_text and past_s >= 0 and guard.available(LINK):
            self._last_crash_text, self._hold_until_s, past_s = None, self._clock(), 0
        self._is_viable = holders is None and not self._last_crash_text
        if not before.start_bytes:
            self._ballast.close()
        guard.is_recovering_from_oom = bool(self._last_crash_text)
        if before.cause != CAUSE_ALLOCATION_FAILED:
            ends = 0 if past_s >= STABLE_S and not self._last_crash_text else before.ends
            cause = "" if holders is None else CAUSE_MEMORY_ALARM
            self._marker = replace(before, cause=cause, holders=holders or Text(), ends=ends)
            self._check_start()
            if self._clock() >= self._refresh_at_s:
                self._refresh()
        return self._marker != before

    def fail(self, holders: Callable[[], Text]) -> str:
        """An allocation has failed, and the process ends. Returns the cause, for the log."""
        self._ballast.close()
        self._check_start()
        self._marker = replace(self._marker, cause=CAUSE_ALLOCATION_FAILED)
        self.write()
        with contextlib.suppress(MemoryError):
            self._marker = replace(self._marker, holders=holders())
            self.write()
        held = f"; most is held by {self._marker.holders.full}" * bool(self._marker.holders.full)
        if self.is_starting:
            will_wait = self._marker.failed_starts + 1 >= FAILED_STARTS_BEFORE_WAIT
            remedy = "waits for more" if will_wait else "swaps out more of its state"
            return f"out of memory during the start{held}; the next start {remedy}"
        return f"out of memory{held}; the next start holds back links and the readers of streams"

    def write(self) -> None:
        """It may wait for the disk. A node runs without its note, too."""
        marker, self._is_written = self._marker, False
        fields = asdict(marker) | {"holders": marker.holders.full, "subjects": marker.holders.subjects}
        note = json.dumps(fields, ensure_ascii=False).encode(errors="surrogatepass").ljust(MARKER_BYTES)
        with contextlib.suppress(OSError):
            file = os.open(self._marker_path, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o640)
            try:
                os.ftruncate(file, os.write(file, note))  # the last one may have been longer
                self._is_written = True
            finally:
                os.close(file)

    def close(self) -> None:
        if self._marker.cause != CAUSE_ALLOCATION_FAILED:
            self._refresh()
            self._marker = _Marker(
                resident_bytes=self._marker.resident_bytes, data_bytes=self._marker.data_bytes
            )
            self.write()

    def _refresh(self) -> None:
        self._refresh_at_s = self._clock() + REFRESH_S
        marker = self._marker = replace(self._marker, kills=self._kills() or self._marker.kills)
        with contextlib.suppress(OSError):  # no descriptor is left
            used = self._usage()
            resident_bytes, data_bytes = used.resident + used.swapped, used.data + used.swapped
            growths = (resident_bytes - marker.resident_bytes, data_bytes - marker.data_bytes)
            # A start may have yet to load what the last process had.
            has_shrunk = min(growths) <= -USAGE_STEP_BYTES and not self.is_starting
            if has_shrunk or max(growths) >= USAGE_STEP_BYTES:
                self._marker = replace(marker, resident_bytes=resident_bytes, data_bytes=data_bytes)

    def _check_start(self) -> None:
        if self.is_starting and self._is_viable and self._has_replayed():
            self._marker = replace(self._marker, start_bytes=0, failed_starts=0)

    def _follow_limit(self) -> bool:
        """With more memory, the failures of earlier starts do not count. True: the note needs a `write`."""
        before, size_bytes = self._marker, self._usable_bytes()
        failed_starts = before.failed_starts if size_bytes <= before.start_bytes else 0
        self._marker = replace(before, start_bytes=size_bytes, failed_starts=failed_starts)
        return self._marker != before

    def _read(self) -> _Marker:
        with contextlib.suppress(OSError, ValueError, TypeError, KeyError):
            stored = json.loads(self._marker_path.read_bytes())
            kills = stored["kills"] if isinstance(stored["kills"], dict) else {}  # release 1.2 had one number
            numbers = ("crashes", "ends", "start_bytes", "failed_starts", "resident_bytes", "data_bytes")
            return _Marker(
                kills={key: int(count) for key, count in kills.items()},
                cause=str(stored["cause"]),
                holders=read_text(str(stored["holders"]), stored.get("subjects")),
                **{name: max(int(stored.get(name, 0)), 0) for name in numbers},
            )
        return _Marker()


def _was_killed(before: Mapping[str, int], now: Mapping[str, int]) -> bool | None:
    """By the nearest count of `oom_kills` that both processes have seen. None: there is none, as after a reboot."""
    return next((count > before[key] for key, count in now.items() if key in before), None)


def watch_replay(groups: Mapping[int, Group]) -> Callable[[], bool]:
    """Returns a check of whether the groups have applied what their logs have now, or what is left of that."""
    ends = {gid: group.raft.last_index for gid, group in groups.items()}
    return lambda: all(
        group.applied >= min(ends.get(gid, 0), group.raft.last_index) for gid, group in groups.items()
    )
