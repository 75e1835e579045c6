"""Measures the load and size of the shards that this node leads, and its free space, and tells all other nodes."""

from collections.abc import Callable, Mapping, Sequence

from cluster.host import Host
from cluster.replication import version
from cluster.types import METADATA_GROUP
from node.broker.queues.machine import QueueMachine
from node.relay.endpoint import NoteKind
from node.relay.postbox import Postbox

ENTRY_WEIGHT = 10
"""A round of consensus counts as so many messages."""
SMOOTHING_MS = 10_000
SIZES_MS = 5_000
"""Between two measurements of the sizes, which cost more than those of the load."""
UNMEASURED_FREE_BYTES = 1 << 40


class UsageReports:
    """The usage of this node, and what the others report.

    Attributes:
        stored_bytes, free_bytes: set from outside. They measure a local replica, and `Usage.free`.
        overflowed: messages that length limits have pushed out, in the shards that this node led then.
    """

    def __init__(self, host: Host, shards: Mapping[int, QueueMachine], postbox: Postbox) -> None:
        self._host = host
        self._shards = shards
        self._postbox = postbox
        self._usage = host.membership.lifecycle.usage
        self.stored_bytes: Callable[[int], int] = lambda _: 0
        self.free_bytes: Callable[[], int] = lambda: UNMEASURED_FREE_BYTES
        self.overflowed = 0
        self._applied: dict[int, int] = {}  # by shard, at the last report
        self._reported_ms = host.now_ms
        self._sizes_due_ms = 0

    def report(self) -> None:
        """Call this about once a second."""
        host, usage = self._host, self._usage
        self._measure_load()
        is_due = host.now_ms >= self._sizes_due_ms
        if is_due:
            self._sizes_due_ms = host.now_ms + SIZES_MS
        for shard, machine in self._shards.items():
            self.overflowed += machine.take_overflowed() * host.groups[shard].leads
            if is_due or shard not in usage.stored:
                usage.stored[shard] = self.stored_bytes(shard)
        numbers = [max(self.free_bytes(), 0)]
        usage.free[host.node] = numbers[0]
        for shard in self._shards:
            if host.groups[shard].leads:
                numbers += (shard, usage.load.setdefault(shard, 0), usage.stored[shard])
        if host.groups[METADATA_GROUP].version >= version.RELEASE_0_4:
            for node in host.failure_detector.contacts:
                self._postbox.put(node, METADATA_GROUP, NoteKind.USAGE, numbers)

    def receive(self, node: int, _group: int, numbers: Sequence[int]) -> None:
        usage, handles = self._usage, self._host.handles
        usage.free[node] = numbers[0]
        for shard, load, stored_bytes in zip(*[iter(numbers[1:])] * 3, strict=True):
            if shard in handles and handles[shard].leader == node:
                usage.load[shard], usage.stored[shard] = load, stored_bytes

    def _measure_load(self) -> None:
        """A new leader goes on from the figure of the last one."""
        host, load = self._host, self._usage.load
        passed_ms, self._reported_ms = host.now_ms - self._reported_ms, host.now_ms
        previous, self._applied = self._applied, {shard: host.groups[shard].applied for shard in self._shards}
        for shard, machine in self._shards.items():
            work = machine.take_enqueued()
            if host.groups[shard].leads and shard in previous:
                work += ENTRY_WEIGHT * max(self._applied[shard] - previous[shard], 0)
                load[shard] = (load.get(shard, 0) * SMOOTHING_MS + work * 1000) // (SMOOTHING_MS + passed_ms)
