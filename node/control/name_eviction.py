"""Makes room for the new names of streams' readers and publishers, by evicting those that were long unused.

Memory differs between nodes, so `apply` cannot decide that. Each node watches its own replicas, and submits the command
that an operator would. The group checks each name again, so a replica that lags evicts none that is in use.
"""

from collections import Counter
from collections.abc import Generator, Iterator, Mapping
from typing import Any, Final, NamedTuple

from node.broker.effects import Rejection
from node.broker.metadata.audit.commands import Actor, Detail
from node.broker.queues.clock import ShardClock
from node.broker.queues.commands.forgetting import ForgetProgress, RememberedState, forget
from node.broker.queues.machine import QueueMachine
from node.control.auditor import Auditor
from node.session.context import SessionContext
from node.session.control_loop import ControlLoop
from node.session.pending_requests import NoReply, Script, Task
from node.session.worker import Worker

DAY_MS: Final = 86_400_000
UNUSED_MS = 7 * DAY_MS
NAMES_RESERVE_FACTOR: Final = 2
"""Names may take so many times `Room.reserve_bytes`, 5 % of the memory, even if something else has filled it."""
SEARCH_INTERVAL_MS: Final = 60_000
"""Between two searches."""
STATE_LABELS: Final = {
    RememberedState.STORED_OFFSETS: "stored offsets",
    RememberedState.PUBLISHER_NAMES: "publishers' names",
}


class _NameTable(NamedTuple):
    group: int
    uid: int
    what: RememberedState


class NameEviction(ControlLoop):
    """Attributes: evicted: how many names this node has evicted since its start."""

    def __init__(self, context: SessionContext, shards: Mapping[int, QueueMachine], auditor: Auditor) -> None:
        self._node = context.node
        self._memory_guard = context.memory
        self._shards = shards
        self._auditor = auditor
        self._worker = Worker(context.requests, repeats=False)
        self._due_ms = 0
        self.evicted: Counter[RememberedState] = Counter()

    def start_pass(self) -> None:
        for machine in self._shards.values():
            if machine.with_many_names:
                if self._node.now_ms() >= self._due_ms and self._is_over_budget():
                    self._worker.run(self._make_room)
                return

    def _make_room(self, task: Task) -> Script:
        """The oldest go first: each round takes the names of more than half the highest age that the last has left."""
        now = self._node.cluster_ms()
        oldest = dict.fromkeys([table for table, _ in self._large_name_tables()], now)
        clocks = [self._shards[table.group].state_of(ShardClock) for table in oldest]
        unused_since_ms = min([clock.served_ago(now, UNUSED_MS) for clock in clocks], default=0)
        for table in oldest:
            oldest[table] = yield from self._sweep(task, table, 0)
        while (oldest_ms := min(oldest.values(), default=now)) < unused_since_ms and self._is_over_budget():
            before_ms = min((oldest_ms + now + 1) // 2, unused_since_ms)
            for table, used_ms in oldest.items():
                if used_ms < before_ms and self._is_over_budget():
                    oldest[table] = yield from self._sweep(task, table, before_ms)
        self._due_ms = self._node.now_ms() + SEARCH_INTERVAL_MS

    def _sweep(self, task: Task, table: _NameTable, before_ms: int) -> Generator[None, Any, int]:
        """Evict the names that were last used before a time. Returns the earliest time of the others."""
        group, uid, what = table
        oldest_ms, after, count = self._node.cluster_ms(), b"", 0
        if table not in dict(self._large_name_tables()):
            return oldest_ms
        try:
            while group in self._shards:
                times, last = self._shards[group].last_uses(uid, what, after)
                oldest_ms = min([oldest_ms, *[ts for ts in times.values() if ts >= before_ms]])
                if times and min(times.values()) < before_ms:
                    reply = yield from task.ask(
                        group, forget, uid, what, before_ms, ForgetProgress(count, after).pack()
                    )
                    if isinstance(reply, Rejection):
                        break
                    count, last = (
                        ForgetProgress.unpack(reply) if isinstance(reply, bytes) else ForgetProgress(reply)
                    )
                else:
                    yield from task.next_tick()
                if not (after := last):
                    break
        except NoReply:
            self._report(table, count, before_ms)
            raise
        self._report(table, count, before_ms)
        return oldest_ms

    def _report(self, table: _NameTable, count: int, before_ms: int) -> None:
        self.evicted[table.what] += count
        if count and (record := self._node.metadata.topology.queue_by_uid(table.uid)):
            days = (self._node.cluster_ms() - before_ms) // DAY_MS
            text = (
                f"stream {record.name!r} in vhost {record.vhost!r}: "
                f"forgot {count} {STATE_LABELS[table.what]} that were unused for {days} days or more"
            )
            action = f"{table.what.name.lower()}_forgotten"
            detail = Detail("queue", action, record.vhost, record.name, text, "low on memory")
            self._auditor.record_in_background(Actor(self._node.node_name), detail)

    def _is_over_budget(self) -> bool:
        """Whether names take more than their share, and more than is spare. That begins before they cause an alarm."""
        room, size_bytes = self._memory_guard.own_room, sum([size for _, size in self._large_name_tables()])
        return size_bytes > max(NAMES_RESERVE_FACTOR * room.reserve_bytes, room.spare_bytes)

    def _large_name_tables(self) -> Iterator[tuple[_NameTable, int]]:
        """The large ones, each with its bytes."""
        for group, machine in self._shards.items():
            for uid in machine.with_many_names:
                for what in STATE_LABELS:
                    if (stream := machine.stream(uid)) and (names := stream.names_of(what)).is_large:
                        yield _NameTable(group, uid, what), names.size_bytes
