"""Says when this process is about to run out of memory, and whether an error means that it has.

During the alarm, the node blocks publishers, and the memory guard refuses what would make it keep more.
"""

import errno
import os
import resource
import time
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from node.system.memory import Charged, Reusable, Usage, process_limit, reclaim, usage

ALARM_SHARE = 0.8
"""The alarm begins when this share of a limit is in use. The rest is for consumers, checkpoints and snapshots."""
CLEAR_SHARE = 0.75
"""The alarm ends below this share."""
CONFIRM_SHARE = (ALARM_SHARE + CLEAR_SHARE) / 2
"""A new alarm stays if more is in use once the caches are freed. Either way, its next change is some way off."""
RECLAIM_SHARE = 0.7
"""From this share on, free pages are given back before a measurement: the room of consumers and links ends soon."""
ADMISSION_SHARE = 0.85
"""The memory guard admits requests up to this share. It is above that of the alarm, which explains the refusals."""
RESERVE_SHARE = 0.025
RESERVE_BYTES_MIN = 4 << 20
"""Of each reserve of the memory guard."""
SCATTERED_ALARM_SHARE = 0.875
"""Counting scattered free memory, the alarm begins at this share at the latest. Messages on their way need the rest."""
REUSABLE_SHARE = SCATTERED_ALARM_SHARE - CLEAR_SHARE
"""That memory counts as free up to this share of a limit, because only small blocks can reuse it. With less, the alarm
would outlast what was admitted up to `ADMISSION_SHARE`: a few objects that live on keep its memory scattered."""
LAST_RESORT_SHARE = 0.925
"""Beyond this share, connections are closed if their sockets hold at least `NAMED_SHARE_MIN`."""
RECLAIM_INTERVAL_S = 2.0
"""Least time between two calls of `reclaim`. One takes some milliseconds."""
NAMED_SHARE_MIN = 0.05
"""The alarm names memory outside the process from this share of the limit on."""


class MemoryAlarm:
    """Detects that the process is about to run out of memory, whatever uses it.

    Args:
        limit_bytes: the resident memory that the node may count on. RLIMIT_DATA and RLIMIT_AS count in any case.
        charged: what the kernel counts against that limit, if that is more than the process's own memory.
        usage, reclaim, process_limit, clock: replaced in tests.

    Attributes:
        limit_bytes: it may be changed between two polls.
        promised_bytes: likewise. State that is already stored will grow by so much, so they count as used.
        spare_bytes: likewise. One event may make all queues grow by so much, though hardly any does. So they count as
            used only as far as they exceed the room between the alarm and `LAST_RESORT_SHARE`.
        drainable_bytes: likewise. Input in sockets that only this alarm would keep unread. It would keep the alarm up
            for good, so it counts as free up to `LAST_RESORT_SHARE`.
        is_provisional: the alarm is on, and `confirm` has not been called since it began.
        free_bytes, reserve_bytes: for the memory guard, as of the last poll.
        input_bytes: like `free_bytes`, without scattered memory. It is the room for unfinished messages.
        socket_bytes: what its cgroup charges to the process for socket buffers, as of the last poll.
        excess_socket_bytes: so much of that must go at once, or the kernel may kill the process.
    """

    def __init__(
        self,
        limit_bytes: int,
        *,
        charged: Callable[[], Charged] = Charged,
        usage: Callable[[], Usage] = usage,
        reclaim: Callable[[], Reusable] = reclaim,
        process_limit: Callable[[int], int] = process_limit,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self.limit_bytes, self.promised_bytes, self.spare_bytes = limit_bytes, 0, 0
        self._charged = charged
        self._usage = usage
        self._reclaim = reclaim
        self._process_limit = process_limit
        self._clock = clock
        self._reclaim_at_s = 0.0
        self._reusable = Reusable()
        self._alarm_reason: str | None = None
        self.is_provisional = False
        self.free_bytes = self.input_bytes = self.socket_bytes = 0
        self.drainable_bytes = self.excess_socket_bytes = 0
        self.reserve_bytes = RESERVE_BYTES_MIN

    def poll(self) -> str | None:
        """Say which limit is near, or return None if there is enough memory. Call it a few times a second."""
        was_on = self._alarm_reason is not None
        self._measure(CLEAR_SHARE if was_on else ALARM_SHARE)
        self.is_provisional = self._alarm_reason is not None and (self.is_provisional or not was_on)
        return self._alarm_reason

    def confirm(self) -> str | None:
        """Call this in place of `poll` when the alarm is provisional, and the node has freed all that it can."""
        self._reclaim_at_s, self.is_provisional = self._clock(), False
        self._measure(CONFIRM_SHARE)
        return self._alarm_reason

    def _measure(self, share: float) -> None:
        try:
            if self._describe_exceeded_limit(RECLAIM_SHARE, Reusable()) is None:
                self._alarm_reason = None
                return
            if self._clock() >= self._reclaim_at_s:
                self._reusable = self._reclaim()
                self._reclaim_at_s = self._clock() + RECLAIM_INTERVAL_S
            self._alarm_reason = self._describe_exceeded_limit(share, self._reusable)
        except OSError:
            pass  # no descriptor is left to read /proc with: the last answer stands

    def _describe_exceeded_limit(self, share: float, reusable: Reusable) -> str | None:
        """Measure, and describe the first limit of which more than `share` is in use."""
        used, charged = self._usage(), self._charged()
        data_max, space_max = map(self._process_limit, (resource.RLIMIT_DATA, resource.RLIMIT_AS))
        # Nearly all of the address space is LMDB's map of its file. The share is of the rest.
        mapped = used.address_space - used.data
        data, scattered = used.data - reusable.large_holes, reusable.objects + reusable.small_holes
        gauge = partial(_Gauge, swapped=used.swapped, promised=self.promised_bytes, spare=self.spare_bytes)
        self.socket_bytes = charged.sockets
        outside = max(charged.total - used.resident, 0)
        taken, sockets = used.resident + outside, min(charged.sockets, outside)
        is_critical = taken > self.limit_bytes * LAST_RESORT_SHARE
        self.excess_socket_bytes = self._excess_socket_bytes(taken, sockets) if is_critical else 0
        gauges = [
            gauge(
                "that the node may use (memory_bytes_max)",
                self.limit_bytes,
                taken,
                reusable.objects,
                outside=outside,
                sockets=sockets,
                drainable=0 if is_critical else min(self.drainable_bytes, sockets),
            ),
            gauge("that RLIMIT_DATA allows", data_max, data, scattered),
            gauge("that RLIMIT_AS leaves", space_max and max(space_max - mapped, 1), data, scattered),
        ]
        gauges = [each for each in gauges if each.limit]
        self.free_bytes = max(
            min([int(each.limit * ADMISSION_SHARE) - each.used_bytes for each in gauges]), 0
        )
        self.input_bytes = max(min([int(each.limit * ADMISSION_SHARE) - each.kept for each in gauges]), 0)
        self.reserve_bytes = max(int(min([each.limit for each in gauges]) * RESERVE_SHARE), RESERVE_BYTES_MIN)
        for each in gauges:
            if each.used_bytes > each.limit * share or each.kept > each.limit * SCATTERED_ALARM_SHARE:
                return each.describe()
        return None

    def _excess_socket_bytes(self, taken: int, sockets: int) -> int:
        """At most half of them at a time, because the node cannot close those of its peers."""
        if sockets < self.limit_bytes * NAMED_SHARE_MIN:
            return 0
        return min(taken - int(self.limit_bytes * ADMISSION_SHARE), sockets // 2)


class _Gauge(NamedTuple):
    """One limit, in bytes. `taken` is of no use to a large block, although `scattered` bytes of it are free.

    What is `swapped` counts too, so the alarm lasts until the whole state would fit. Free space in the file does not.
    Of what is taken, `outside` is not in the process, `sockets` is a part of that, and `drainable` a part of these.
    """

    name: str
    limit: int
    taken: int
    scattered: int
    swapped: int
    promised: int
    spare: int
    outside: int = 0
    sockets: int = 0
    drainable: int = 0

    @property
    def kept(self) -> int:
        return self.taken - self.drainable

    @property
    def uncovered(self) -> int:
        """The part of `spare` for which there is no room above the alarm."""
        return max(self.spare - int(self.limit * (LAST_RESORT_SHARE - ALARM_SHARE)), 0)

    @property
    def used_bytes(self) -> int:
        reusable = min(self.scattered, int(self.limit * REUSABLE_SHARE) + self.swapped)
        return self.kept + self.swapped + self.promised + self.uncovered - reusable

    def describe(self) -> str:
        text = f"{self.taken >> 20} MiB of memory are in use, of the {self.limit >> 20} MiB {self.name}"
        others = self.outside - self.sockets
        if self.sockets >= self.limit * NAMED_SHARE_MIN:
            text += f", including {self.sockets >> 20} MiB in the buffers of sockets"
        if others >= self.limit * NAMED_SHARE_MIN:
            text += f", including {others >> 20} MiB for other processes, a tmpfs or the kernel in its cgroup"
        if self.swapped >> 20:
            text += f", and {self.swapped >> 20} MiB more are swapped out to its data directory"
        if self.promised >> 20:
            text += f", and {self.promised >> 20} MiB are kept free for delayed messages of fair queues"
        if self.uncovered >> 20:
            text += f", and {self.uncovered >> 20} MiB are kept free for what so many queues may need at once"
        return text


def is_out_of_memory(error: BaseException | None) -> bool:
    """Whether an error, or one that it wraps, is that of a failed allocation."""
    if error is None:
        return False
    if isinstance(error, MemoryError) or (isinstance(error, OSError) and error.errno == errno.ENOMEM):
        return True
    # Threads and LMDB say the same at the limits of tasks and of the address space.
    is_likely = str(error).endswith(("can't start new thread", os.strerror(errno.ENOMEM)))
    if is_likely and 0 < process_limit(resource.RLIMIT_DATA) * ALARM_SHARE < usage().data:
        return True
    return is_out_of_memory(error.__cause__)
