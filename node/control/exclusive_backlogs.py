"""Keeps the messages of this node's transient queues within their share of memory, and moves the rest to its disk.

The queues share the entries of one group, so the share is that of all together, and the oldest entries go first. It
does not matter whether their messages are ready, delayed or unacknowledged. Queues that keep up never reach the disk.

While publishers are faster than the disk, the group applies nothing until the disk has caught up. That slows them as
a shard's log would. A disk that fails or stalls is not waited for. The entries then stay in memory, and the memory
alarm blocks the publishers. Other nodes learn of it late, so a node without room takes nothing from them meanwhile.
"""

from collections.abc import Generator, Mapping
from contextlib import suppress
from typing import Final, override

from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import ReadPending
from cluster.replication.spill import SEGMENT_BYTES_MAX, SpilledEntries, SpillFile
from cluster.replication.transient_group import TransientGroup
from cluster.types import Entry
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.weights import weight_of
from node.control.spill_hollower import SpillHollower
from node.control.spill_survey import BytesByHolders, survey_spill
from node.session.control_loop import ControlLoop
from node.session.flow_control.memory_guard import MemoryGuard

SHARE_DIVISOR: Final = 4
"""The queues get one of so many parts of the memory that the node has to spare, and at least a reserve."""
SHARE_BYTES_MAX: Final = 256 << 20
"""More would only take memory from the page cache, which serves a backlog as well."""
UNWRITTEN_SEGMENTS_MAX: Final = 8
"""So many segments may be on their way to the disk. Together they are at most half as large as the share."""
TURN_ENTRIES_MAX: Final = 4_096
"""A turn spills no further segment after so many entries."""
DISK_WAIT_MS_MAX: Final = 1_000
"""The longest time for which the group waits for the disk."""


class ExclusiveBacklogs(ControlLoop):
    """Spills the entries of the node's transient group, and says what they take.

    Attributes:
        failed_read_ms: when the disk last lost an entry. None: it never did.
    """

    def __init__(
        self, group: TransientGroup, machine: QueueMachine, file: SpillFile, guard: MemoryGuard, clock: Clock
    ) -> None:
        self._group = group
        self._machine = machine
        self._file = file
        self._guard = guard
        self._clock = clock
        self._spilled = group.spilled = SpilledEntries(file)
        self._hollower = SpillHollower(self._spilled, machine, clock)
        self._measured_bytes = 0  # `memory_bytes` when the node last measured its room
        self._wait_ends_ms: int | None = None  # set while the disk is behind
        self._sparse_segments: list[int] = []
        self._failed_reads = 0
        self.failed_read_ms: int | None = None
        group.on_excess, group.memory_bytes_max = self._spill, SHARE_BYTES_MAX

    @property
    def memory_bytes(self) -> int:
        """What the messages of all queues take in memory."""
        return self._group.memory_bytes + self._file.unwritten_bytes

    @property
    def disk_bytes(self) -> int:
        """What they take on the disk."""
        return max(self._spilled.size_bytes - self._file.unwritten_bytes, 0)

    @property
    def share_bytes(self) -> int:
        """What they may take in memory."""
        return self._group.memory_bytes_max

    @property
    def write_error(self) -> str:
        """Why the disk takes no more; empty if it does."""
        return self._file.error

    @property
    def entries(self) -> Mapping[int, Entry]:
        """Those that are in memory."""
        return self._group.entries

    def heaviest(self) -> tuple[float, int]:
        """The queue with the largest backlog, for operators: about its part of all, and its uid. Zeros: none."""
        weights = {uid: weight_of(queue) for uid, queue in self._machine.stored_queues().items()}
        weight, uid = max(zip(weights.values(), weights, strict=True), default=(0, 0))
        return (weight / sum(weights.values()), uid) if weight else (0, 0)

    def survey(self) -> Generator[int, None, BytesByHolders]:
        """Find out which queues keep `disk_bytes`. It yields costs as in moves/weights.py."""
        return survey_spill(self._spilled, self._machine, self.disk_bytes)

    def follow_room(self, _budget_bytes: int) -> None:
        """The node has measured its memory."""
        room, self._measured_bytes = self._guard.own_room, self.memory_bytes
        share_bytes = max((room.spare_bytes + self._measured_bytes) // SHARE_DIVISOR, room.reserve_bytes)
        self._group.memory_bytes_max = min(share_bytes, SHARE_BYTES_MAX)
        self._review()

    @override
    def on_prefetch(self) -> None:
        if self._wait_ends_ms is not None:
            self._review()
        if self._spilled.size_bytes and not (self._is_disk_behind or self._group.is_mid_apply):
            self._hollower.resume_after_read()

    @override
    def tick(self) -> bool:
        if self._wait_ends_ms is not None:
            self._review()
        if not self._spilled.size_bytes or self._is_disk_behind:
            return self._group.awaits_disk
        self._compact()
        has_freed = not self._group.is_mid_apply and self._hollower.step()
        return has_freed or self._group.awaits_disk or self._spilled.has_sparse_segments

    @override
    def start_pass(self) -> None:
        if self._spilled.size_bytes:
            self._sparse_segments = self._spilled.age()
            self._hollower.begin_round()
        elif self._spilled.last_index:
            self._hollower.forget()
        if self._failed_reads != self._spilled.failed_reads:
            self._failed_reads, self.failed_read_ms = self._spilled.failed_reads, self._clock.now_ms

    @property
    def _segment_bytes(self) -> int:
        return min(self.share_bytes // (2 * UNWRITTEN_SEGMENTS_MAX), SEGMENT_BYTES_MAX)

    @property
    def _is_disk_behind(self) -> bool:
        return self._file.unwritten_bytes > (UNWRITTEN_SEGMENTS_MAX - 1) * self._segment_bytes

    def _spill(self) -> None:
        group = self._group
        count_min = len(group.entries) - TURN_ENTRIES_MAX
        while (
            group.memory_bytes > self.share_bytes
            and len(group.entries) > count_min
            and not self._is_disk_behind
        ):
            group.spill(self._segment_bytes)
            if not group.awaits_disk:  # a disk that was given up works again
                self._wait_ends_ms = None
        self._review()

    def _review(self) -> None:
        """Begin or end the wait for the disk, or have the rest spilled at the end of the next turn."""
        group, now_ms = self._group, self._clock.now_ms
        has_excess = group.memory_bytes > self.share_bytes
        is_stuck = has_excess and self._is_disk_behind
        if not has_excess:
            self._wait_ends_ms = None
        elif not is_stuck:
            group.request_eviction()
        elif self._wait_ends_ms is None:
            self._wait_ends_ms = now_ms + DISK_WAIT_MS_MAX - TICK_MS
        may_wait = self._wait_ends_ms is not None and now_ms < self._wait_ends_ms and not self._file.error
        if group.awaits_disk and not may_wait:
            group.request_eviction()
        group.awaits_disk = may_wait and not group.is_mid_apply
        has_room = self.memory_bytes - self._measured_bytes < self._guard.own_room.free_bytes
        group.is_full = is_stuck and not may_wait and not has_room

    def _compact(self) -> None:
        """Rewrite as many mostly dead segments as may be on their way to the disk."""
        for key in self._sparse_segments[:UNWRITTEN_SEGMENTS_MAX]:
            if not self._is_disk_behind:
                with suppress(ReadPending):
                    self._spilled.rewrite(key, {})
                    self._sparse_segments.remove(key)
