"""The disk and memory alarms of a node, and how it frees disk space and memory during them."""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from cluster.driver import Driver
from cluster.replication.envelope import Health
from cluster.replication.group import Group
from node.config.settings import Config
from node.control.alarms import blocking_shortages
from node.core import NodeCore
from node.management.alarms.disk_advice import DiskAdvice
from node.management.finding import Finding
from node.management.memory_holders import MemoryHolders
from node.management.view.node import NodeView
from node.net.buffers.budget import SocketBudget
from node.runtime.out_of_memory import OomRecovery
from node.runtime.space_record import SpaceRecord
from node.session.flow_control.memory_guard import Room
from node.storage.environment import Environment
from node.storage.errors import SuspectStore
from node.storage.log_store import LmdbStore
from node.storage.quarantine import quarantined
from node.storage.writer import Writer
from node.system import swap
from node.system.allocators import HeapRetentionPolicy
from node.system.memory import MemoryLimit
from node.system.memory_alarm import MemoryAlarm

logger = logging.getLogger(__name__)

POLL_MS = 250
"""At 200 MB/s, a fifth of the default minimum of free disk space is written between two polls."""
IDLE_DISK_CHECK_MS, DEEP_IDLE_DISK_CHECK_MS = 1_000, 5_000
"""An idle node writes nothing, so it measures its disk only so often."""
CLEAR_MARGIN_PERCENT, CLEAR_MS = 10, 5_000
"""The disk alarm ends when so much more than the minimum is free, or when the minimum has been free for so long."""
SHRINK_BYTES_MIN = 32 << 20
"""A store does not shrink by itself for less."""
PROVISIONAL_MS_MAX = 10_000
"""Requests wait while a memory alarm is provisional. So it is confirmed after this time, however slow the disk is."""
SHED_TEXT = (
    "%d connections are closed, or the kernel would kill this node: the buffers of its sockets hold %d MiB. "
    "Use fewer connections that are blocked or do not read, or give the node more memory"
)


class ResourceAlarms:
    """Blocks publishers early enough that consuming and deleting, which write too, still work."""

    def __init__(
        self,
        config: Config,
        core: NodeCore,
        store: LmdbStore,
        writer: Writer,
        *,
        memory_limit: MemoryLimit,
        out_of_memory: OomRecovery,
        holders: MemoryHolders,
        sockets: SocketBudget,
        on_failure: Callable[[SuspectStore], None],
        large_bytes: Callable[[], int] = int,
    ) -> None:
        """`large_bytes` is the total of the large messages that clients and peers have sent."""
        self._large_bytes, self._heap_retention = large_bytes, HeapRetentionPolicy()
        self._on_failure = on_failure
        self._core = core
        self._oom_recovery = out_of_memory
        self._memory_holders = holders
        self._sockets = sockets
        self._store = store
        self._memory_reports = core.memory_reports
        self._memory_reports.cache_limits.append(store.limit_cache)
        self._disk_alarm = DiskAlarm(store.environment, config.disk_free_bytes_min)
        self._space_record = SpaceRecord(store.environment, config.processes)
        self._config = config
        self._view = NodeView(core)
        self._disk_advice = DiskAdvice(self._view)
        self._host = core.host
        self._environment = store.environment
        self._writer = writer
        self._memory_limit = memory_limit
        self._memory_alarm = MemoryAlarm(memory_limit.size_bytes, charged=memory_limit.read_charged)
        self._driver: Driver | None = None  # while it runs
        self._measured_ms = 0
        # Measuring fills the reserve up, and that waits for a disk that stalls.
        self._thread = ThreadPoolExecutor(1, "disk-space")
        self._disk_measurement: asyncio.Future[str | None] | None = None
        self._disk_shortage: str | None = None
        self._memory_shortage: str | None = None
        self._reclaiming: Iterator[bool] | None = None  # while that alarm is provisional

    def start(self, driver: Driver) -> None:
        """Measure now, and then every `POLL_MS`. A node that sleeps does so whenever it has a tick."""
        self._driver = driver
        self._disk_shortage = self._measure_disk(self._host.clock.now_ms)
        self._memory_holders.start()
        self._poll()
        driver.repeat(POLL_MS, self._poll)

    def _poll(self) -> None:
        if self._driver is None:
            return
        idle_mode, now_ms = self._host.idle_mode, self._host.clock.now_ms
        pause_ms = (
            DEEP_IDLE_DISK_CHECK_MS if idle_mode.is_deep else IDLE_DISK_CHECK_MS if idle_mode.is_on else 0
        )
        if now_ms - self._measured_ms > pause_ms - POLL_MS and self._disk_measurement is None:
            self._measured_ms = now_ms
            self._disk_measurement = asyncio.get_running_loop().run_in_executor(
                self._thread, self._measure_disk, now_ms
            )
            self._disk_measurement.add_done_callback(self._on_measured)
        self._memory_alarm.limit_bytes = self._memory_limit.poll()
        self._memory_alarm.promised_bytes = sum(self._view.reservations().values())
        self._memory_alarm.spare_bytes = self._view.spare_bytes()
        self._memory_alarm.drainable_bytes = self._drainable_bytes()
        shortage = self._poll_memory()
        self._poll_sockets()
        if shortage and not self._memory_shortage:
            self._memory_holders.restart()
        self._memory_shortage = shortage
        alarm, context = self._memory_alarm, self._core.frontend.context
        self._memory_reports.report(alarm.free_bytes, alarm.reserve_bytes, alarm.input_bytes)
        self._heap_retention.poll(now_ms, large_bytes=self._large_bytes(), free_bytes=alarm.free_bytes)
        self._report_shortage()
        if self._oom_recovery.poll(context.memory, self._memory_holders.recent() if shortage else None):
            self._thread.submit(self._oom_recovery.write)
            if not self._oom_recovery.is_starting:
                swap.stop()

    def _measure_disk(self, now_ms: int) -> str | None:
        shortage = self._disk_alarm.poll(now_ms)
        self._space_record.update(now_ms)
        return shortage

    def _poll_memory(self) -> str | None:
        alarm = self._memory_alarm
        is_reclaimed = self._reclaiming is not None and not next(self._reclaiming, False)
        shortage = alarm.confirm() if is_reclaimed else alarm.poll()
        if not alarm.is_provisional:
            self._reclaiming = None
        elif self._reclaiming is None:
            self._reclaiming = self._reclaim_in_steps(self._host.clock.now_ms + PROVISIONAL_MS_MAX)
            # The guard gets this measurement at once, but the alarm only with the next tick.
            self._core.frontend.context.memory.is_alarm_provisional = True
        return shortage

    def _reclaim_in_steps(self, deadline_ms: int) -> Iterator[bool]:
        """Free the caches, and the rows of all checkpoints that have begun. Yields True while it waits for the disk."""

        def may_wait() -> bool:
            return self._host.clock.now_ms < deadline_ms and not self._environment.space.stalled

        while is_any_checkpoint_unwritten(self._host.groups.values()) and may_wait():
            yield True
        sequence = self._environment.journal.sequence
        reclaim_memory(self._store, self._writer)
        while self._writer.flushed_sequence < sequence and may_wait():
            yield True
        self._store.drop_caches()

    def _drainable_bytes(self) -> int:
        """Busy publishers would refill their pool at once, and while a disk blocks them, nothing is read anyway."""
        beyond_pool_bytes = self._sockets.unread_bytes - self._sockets.receiving.bytes_max
        return 0 if beyond_pool_bytes <= 0 or self._is_any_disk_blocking() else beyond_pool_bytes

    def _is_any_disk_blocking(self) -> bool:
        blocking = blocking_shortages(self._host.health, self._host.membership).values()
        return any(shortage & Health.LOW_ON_DISK for shortage in blocking)

    def _poll_sockets(self) -> None:
        alarm = self._memory_alarm
        room = Room(alarm.free_bytes, alarm.reserve_bytes)
        self._sockets.follow_memory(
            alarm.limit_bytes, room_bytes=room.budget_bytes, spare_bytes=room.spare_bytes
        )
        self._sockets.poll(alarm.socket_bytes)
        if alarm.excess_socket_bytes and (count := self._sockets.shed(alarm.excess_socket_bytes)):
            logger.warning(SHED_TEXT, count, alarm.socket_bytes >> 20)

    @property
    def disk(self) -> Finding | None:
        remedy = "consume or purge the longest queues, truncate streams, delete other files, or grow the disk"
        return (
            Finding(self._disk_shortage, remedy + self._disk_advice.text()) if self._disk_shortage else None
        )

    @property
    def memory(self) -> Finding | None:
        return self._memory_holders.alarm(self._memory_shortage) if self._memory_shortage else None

    def _on_measured(self, measured: asyncio.Future[str | None]) -> None:
        self._disk_measurement = None
        try:
            self._disk_shortage = measured.result()
        except SuspectStore as error:
            self._on_failure(error)
        self._report_shortage()

    def _report_shortage(self) -> None:
        shortage = Health.LOW_ON_DISK if self._disk_shortage else Health(0)
        if self._memory_shortage:
            shortage |= Health.LOW_ON_MEMORY
        if self._memory_alarm.is_provisional:
            shortage |= Health.RECLAIMING
        self._host.health.set_shortage(shortage)
        if (self._disk_shortage or self._memory_shortage) and self._driver is not None:
            self._driver.rouse()

    def stop(self) -> None:
        """Afterwards, the store may be closed."""
        self._driver = None
        self._memory_holders.stop()
        self._thread.shutdown()

    def reclaim(self) -> None:
        """Free deleted replicas and needless cached entries, and all possible space while a low disk blocks publishers.

        A full peer may wait for a snapshot of this node that omits the removed messages.
        """
        self._writer.flush_deletions()
        self._store.prune_cache(partial(is_entry_needed, self._host.groups))
        if self._memory_shortage is not None:
            reclaim_memory(self._store, self._writer)
        if self._disk_shortage is not None or self._is_any_disk_blocking():
            reclaim_disk_space(self._host.groups.values(), self._environment, self._writer)
        if self._keeps_space_from_others() and self._writer.shrinker.error is None:
            self._writer.shrink()

    def _keeps_space_from_others(self) -> bool:
        """Whether other processes or exclusive queues lack the space that this store has freed, and LMDB keeps."""
        space = self._environment.space
        required_bytes = max(self._config.disk_free_bytes_min, space.low_bytes)
        is_disk_low = space.reachable_bytes - space.allocated_bytes < required_bytes
        has_spare = self._disk_shortage is None and space.reclaimable_bytes >= SHRINK_BYTES_MIN
        has_others = self._config.processes > 1 or self._view.exclusive_backlogs.disk_bytes > 0
        return is_disk_low and has_spare and has_others


class DiskAlarm:
    """Adds hysteresis to `disk_alarm`: freeing space writes too, so the free bytes cross the minimum many times."""

    def __init__(self, environment: Environment, free_bytes_min: int) -> None:
        self._environment = environment
        self._free_bytes_min = free_bytes_min
        self._text: str | None = None
        self._last_low_ms = 0  # when too little was last free

    def poll(self, now_ms: int) -> str | None:
        """Measure. Returns the text of the last shortage, or None if the alarm is off."""
        text, space = disk_alarm(self._environment, self._free_bytes_min), self._environment.space
        ample_bytes = max(self._free_bytes_min, space.low_bytes) * (100 + CLEAR_MARGIN_PERCENT) // 100
        if text is not None:
            self._text, self._last_low_ms = text, now_ms
        elif space.free_bytes >= ample_bytes or now_ms - self._last_low_ms >= CLEAR_MS:
            self._text = None
        return self._text


def disk_alarm(environment: Environment, free_bytes_min: int) -> str | None:
    """The problem that the disk alarm reports; None if the store has enough space."""
    free, space = environment.free_bytes(), environment.space
    required = max(free_bytes_min, space.low_bytes)
    if free >= required:
        return None
    text = f"{free >> 20} MiB are free for {environment.path}, less than {required >> 20} MiB"
    if space.stalled:
        text += "; writes of this node wait for space"
    elif space.is_full:
        text += "; this node does not catch up until queues are emptied or its disk has space"
    text += "".join(f"; {directory} takes space, too" for directory in quarantined(environment.path))
    return f"{text};"


def is_entry_needed(groups: Mapping[int, Group], gid: int, index: int) -> bool:
    """Whether an entry has yet to be applied, delivered or sent to a follower."""
    group = groups.get(gid)
    return group is not None and (
        index > group.applied
        or index in group.machine.live()
        or any(peer.match_index < index for peer in group.raft.progress.values())
    )


def is_any_checkpoint_unwritten(groups: Iterable[Group]) -> bool:
    return any(group.compactor.is_saving or group.compactor.is_writing for group in groups)


def reclaim_memory(store: LmdbStore, writer: Writer) -> None:
    """Free the cached entries, and the rows of checkpoints that wait for a WAL flush. Call this about once a second.

    Only new messages would displace them. So they could keep up the alarm that blocks those messages.
    """
    store.drop_caches()
    if not store.environment.space.stalled:
        writer.flush_soon()


def reclaim_disk_space(groups: Iterable[Group], environment: Environment, writer: Writer) -> None:
    """Force a step of compaction and a WAL flush. Call this about once a second.

    Normally new messages trigger both. While publishers are blocked none come, so an emptied queue would never free
    its space.
    """
    for group in groups:
        group.compact_soon()
    if not environment.space.stalled:  # else each call would use up a segment that a purge may need
        writer.flush_soon()
