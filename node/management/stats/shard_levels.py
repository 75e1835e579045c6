"""What the queues of each local replica hold. All statistics share one count, kept until the replica changes."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import compress
from typing import Final

from node.broker.queues.levels import QueueCounts, read_queue_counts
from node.broker.queues.machine import QueueMachine
from node.management.view.node import NodeView
from node.system.cooperative import yield_if_due

ALL_UIDS: Final = range(1 << 64)


@dataclass(slots=True, eq=False)
class BacklogLevels:
    """Of one group.

    Args:
        uids, ready, unacked: columns, with a row for each queue.
        special: the uids of those that are not plain; see `read_queue_counts`.
        by_vhost: ready, unacked, consumers, and messages in streams. A uid stands for the vhost of a queue that this
            node's metadata does not have.
    """

    uids: list[int] = field(default_factory=list)
    ready: list[int] = field(default_factory=list)
    unacked: list[int] = field(default_factory=list)
    special: list[int] = field(default_factory=list)
    by_vhost: dict[str | int, list[int]] = field(default_factory=dict)

    def backlog_or_loss_uids(self) -> set[int]:
        """The uids of all that may hold a message, or may have lost one."""
        return {*compress(self.uids, self.ready), *compress(self.uids, self.unacked), *self.special}


GroupLevels = list[tuple[int, QueueMachine, BacklogLevels]]
"""Some groups, each with its replica."""


class BacklogLevelCache:
    """Keeps the last count of each shard. A transient group has no log to tell of a change, and is always counted."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._cached_levels: dict[int, tuple[object, BacklogLevels]] = {}

    async def of(self, gid: int, machine: QueueMachine) -> BacklogLevels:
        for levels in self.steps(gid, machine):
            if levels is not None:
                return levels
            await yield_if_due()
        raise AssertionError("the last step has the result")

    async def of_led_groups(self) -> GroupLevels:
        led = self._view.led_machines().items()
        return [(gid, machine, await self.of(gid, machine)) for gid, machine in led]

    def steps(
        self, gid: int, machine: QueueMachine, wanted: range = ALL_UIDS
    ) -> Iterator[BacklogLevels | None]:
        """None wherever the caller may pause, and then the result."""
        view, groups = self._view, self._view.cluster.replicas
        is_kept = wanted == ALL_UIDS and view.shards.get(gid) is machine and gid in groups
        is_kept = is_kept and not view.has_cutovers()
        records = (view.metadata.revision, len(view.metadata.topology.uids_in(gid)))
        state = (id(machine), machine.changes, records) if is_kept else None
        if gid in self._cached_levels and self._cached_levels[gid][0] == state:
            yield self._cached_levels[gid][1]
            return
        levels = BacklogLevels()
        for plain, others in read_queue_counts(machine):
            if wanted != ALL_UIDS or view.has_cutovers():
                plain = [
                    each
                    for each in plain
                    if each[0] in wanted and self._is_counted_in(gid, each[0], is_here=True)
                ]
            self._add(levels, plain, 0)
            yield None
            for uid in filter(wanted.__contains__, others):
                if self._is_counted_in(gid, uid, is_here=machine.has_queue(uid)):
                    levels.special.append(uid)
                    self._add(levels, [(uid, *machine.counts(uid))], 0 if machine.stream(uid) is None else 3)
                yield None
        if is_kept:
            self._cached_levels = {
                each: kept for each, kept in self._cached_levels.items() if each in view.shards
            }
            self._cached_levels[gid] = state, levels
        yield levels

    def _is_counted_in(self, gid: int, uid: int, *, is_here: bool) -> bool:
        """During a cutover, two shards have a queue. The source counts it until the target has taken over."""
        view = self._view
        if not view.is_in_cutover(uid):
            return is_here or uid in view.metadata.topology.uids_in(gid)
        move = view.metadata.moves.last(uid)
        has_arrived = move.target not in view.shards or view.shards[move.target].has_queue(uid)
        is_switched = has_arrived and uid in view.metadata.topology.uids_in(move.target)
        return gid == (move.target if is_switched else move.source)

    def _add(self, levels: BacklogLevels, rows: list[QueueCounts], ready_column: int) -> None:
        for column, values in zip(
            (levels.uids, levels.ready, levels.unacked), zip(*rows, strict=True), strict=False
        ):
            column.extend(values)
        find, by_vhost = self._view.metadata.topology.queue_by_uid, levels.by_vhost
        for uid, ready, unacked, consumers in rows:
            if ready or unacked or consumers:
                place = uid if (record := find(uid)) is None else record.vhost
                total = by_vhost.get(place) or by_vhost.setdefault(place, [0, 0, 0, 0])
                total[ready_column] += ready
                total[1] += unacked
                total[2] += consumers
