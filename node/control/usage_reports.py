"""Measures the load and size of the shards that this node leads, and its free space, and tells all other nodes."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from cluster.membership.lifecycle import BALANCE_CHECK_MS
from cluster.membership.swaps import IMBALANCE_MS_MIN
from cluster.membership.usage import Disk
from cluster.multiraft.host import Host
from cluster.replication.envelope import DiskReport, UsageReport
from node.broker.queues.machine import QueueMachine
from node.session.control_loop import ControlLoop

ENTRY_WEIGHT = 10
"""A round of consensus counts as so many messages."""
SMOOTHING_MS = IMBALANCE_MS_MIN // 3
"""So a burst has faded from the load before a swap for it is due."""
SIZE_INTERVAL_MS = BALANCE_CHECK_MS
"""Between two measurements of the sizes, which cost more than those of the load."""


class Space(NamedTuple):
    """The room of this process, as an eviction judges it.

    Args:
        size_bytes: what its queues could fill before the disk alarm, when the node had most room.
        is_disk: the disk bounds it, which all processes of the node share. Otherwise `store_size_bytes_max` does.
        used_bytes: by its store now, with the dead messages that are not freed yet.
    """

    size_bytes: int = 0
    is_disk: bool = True
    used_bytes: int = 0


class BacklogReport(NamedTuple):
    """What a process could free by evictions while its node's disk alarm is near: in all, and by the largest.

    The latter is 0 if the process has room itself, and so would evict nothing.
    """

    size_bytes: int = 0
    largest_bytes: int = 0


class DiskGauges(NamedTuple):
    """What only the shell can measure.

    These are the size of a group's local replica, `Usage.free` and `Disk.headroom_bytes`, which both may be negative,
    and the `Space`.
    """

    stored_bytes: Callable[[int], int] = lambda _: 0
    free_bytes: Callable[[], int] = lambda: 1 << 40
    headroom_bytes: Callable[[], int] = lambda: 0
    space: Callable[[], Space] = Space


class UsageReports(ControlLoop):
    """The usage of this node, and what the others report."""

    def __init__(self, host: Host, shards: Mapping[int, QueueMachine], disk: DiskGauges) -> None:
        self._directory = host.directory
        self._detector = host.health.detector
        self._messenger = messenger = host.messenger
        self._membership = host.membership
        self._shards = shards
        self._disk = disk
        self._usage = host.membership.lifecycle.usage
        self._applied_at_last_report: dict[int, int] = {}  # by shard, at the last report
        self._reported_ms = host.clock.now_ms
        self._sizes_due_ms = 0
        self.own_backlogs = BacklogReport()
        self._backlogs: dict[int, BacklogReport] = {}  # by member
        messenger.on(UsageReport, self._receive)
        messenger.on(DiskReport, self._receive_disk)

    @property
    def disk(self) -> DiskGauges:
        return self._disk

    def siblings(self) -> list[int]:
        """The other processes of this node that are up, and lack space whenever this one's disk does."""
        roster, contacts = self._membership.roster, self._detector.contacts
        own = roster.members.get(self._detector.node)
        members = roster.processes_of(own.profile.node_name) if own and self._disk.space().is_disk else []
        return [each.id for each in members if each.id in contacts and each.id in self._backlogs]

    def sibling_backlogs(self) -> dict[int, BacklogReport]:
        return {node: self._backlogs[node] for node in self.siblings()}

    def least_free_bytes(self) -> int:
        """Of this process and its siblings. Each store has free pages of its own."""
        return min([self._disk.free_bytes(), *[self._usage.free.get(node, 0) for node in self.siblings()]])

    def start_pass(self) -> None:
        roster = self._membership.roster
        groups, usage, now_ms = self._directory.groups, self._usage, self._directory.clock.now_ms
        self._measure_load()
        is_due = now_ms >= self._sizes_due_ms
        if is_due:
            self._sizes_due_ms = now_ms + SIZE_INTERVAL_MS
        for shard in self._shards:
            if is_due or shard not in usage.stored:
                usage.stored[shard] = self._disk.stored_bytes(shard)
        free_bytes = usage.free[self._detector.node] = max(self._disk.free_bytes(), 0)
        led = [shard for shard in self._shards if groups[shard].leads]
        shards = tuple([(shard, usage.load.setdefault(shard, 0), usage.stored[shard]) for shard in led])
        if len(roster.node_names) > roster.replicas:
            self._report_disk(led, is_due=is_due)
        else:
            usage.disks, usage.live, usage.obstacles = {}, {}, {}
        for node in self._detector.contacts:
            self._messenger.send(node, UsageReport(free_bytes, shards, *self.own_backlogs))

    def _report_disk(self, led: list[int], *, is_due: bool) -> None:
        """The capacity is a sum of two figures, which must be of the same instant."""
        usage, own = self._usage, self._detector.node
        if is_due or own not in usage.disks:
            stored_bytes = sum([usage.stored[shard] for shard in self._shards])
            usage.disks[own] = Disk(stored_bytes, max(stored_bytes + self._disk.free_bytes(), 0), 0)
        headroom_bytes = max(self._disk.headroom_bytes(), usage.free[own])
        disk = usage.disks[own] = usage.disks[own]._replace(headroom_bytes=headroom_bytes)
        shards = tuple(
            [(gid, usage.size_of(gid), usage.obstacles[gid]) for gid in led if gid in usage.obstacles]
        )
        for node in self._detector.contacts:
            self._messenger.send(node, DiskReport(*disk, shards))

    def _receive_disk(self, node: int, report: DiskReport) -> None:
        usage, handles = self._usage, self._directory.handles
        usage.disks[node] = Disk(*report[:3])
        for shard, live_bytes, obstacle in report.shards:
            if shard in handles and handles[shard].leader == node:
                usage.live[shard], usage.obstacles[shard] = live_bytes, obstacle

    def _receive(self, node: int, report: UsageReport) -> None:
        usage, handles = self._usage, self._directory.handles
        usage.free[node] = report.free_bytes
        self._backlogs[node] = BacklogReport(report.backlog_bytes, report.largest_backlog_bytes)
        for shard, load, stored_bytes in report.shards:
            if shard in handles and handles[shard].leader == node:
                usage.load[shard], usage.stored[shard] = load, stored_bytes
                usage.stored_at_leader[shard] = stored_bytes

    def _measure_load(self) -> None:
        """A new leader goes on from the figure of the last one."""
        groups, load, now_ms = self._directory.groups, self._usage.load, self._directory.clock.now_ms
        passed_ms, self._reported_ms = now_ms - self._reported_ms, now_ms
        previous, self._applied_at_last_report = (
            self._applied_at_last_report,
            {shard: groups[shard].applied for shard in self._shards},
        )
        enqueued = {shard: machine.take_enqueued_count() for shard, machine in self._shards.items()}
        self._usage.own_messages_per_s = 1000 * sum(enqueued.values()) // max(passed_ms, 1)
        for shard, work in enqueued.items():
            if groups[shard].leads and shard in previous:
                work += ENTRY_WEIGHT * max(self._applied_at_last_report[shard] - previous[shard], 0)
                unchanged_ms = now_ms - passed_ms - self._usage.changed_ms.get(shard, -SMOOTHING_MS)
                past_ms = min(max(unchanged_ms, 1), SMOOTHING_MS)
                load[shard] = (load.get(shard, 0) * past_ms + work * 1000) // (past_ms + passed_ms)
