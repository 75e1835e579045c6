"""Hosts that need a repair: of a damaged entry, or by a snapshot of a backlog."""

import random
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import pytest

from cluster.membership.placement import first_configuration
from cluster.multiraft.host import Host, HostOptions
from cluster.repair.snapshot import part_bytes
from cluster.replication.envelope import SnapshotPart
from cluster.replication.state_machine import ApplyContext, Row
from cluster.types import TRANSIENT_GROUP_BASE
from node.relay.frames import FrameCodec
from tests.cluster.multiraft.hosts import Cluster, CountingMachine, ListMachine
from tests.rosters import roster_of
from tests.sim.world import SimNode, World

GROUP = 1
NUMBERS = 8
SHARDS = (1, 2, 3)
LATE = 3
"""The node that is away while the backlog grows."""
ENTRY_BYTES = 10_000
KEEP, PASS = b"k" * ENTRY_BYTES, b"p" * ENTRY_BYTES
"""An entry that stays live, and one that is dead at once."""
RATE = 100_000
LAG_ENTRIES_MAX = 96
"""32 checkpoints of three entries."""


class KeepingMachine(ListMachine):
    """Needs the data of all its entries for ever."""

    def live(self) -> Mapping[int, int]:
        return {index: 1 for index, _, _ in self.reports}


class Damaged(Cluster):
    """Three hosts with some entries on all disks; node 3 is down, and `index` is one of the entries."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, machine: type[ListMachine] = KeepingMachine) -> None:
        monkeypatch.setattr("tests.cluster.multiraft.hosts.ListMachine", machine)
        super().__init__(seed=1)
        self.run(2_000)
        for _ in range(NUMBERS):
            self.submit(1, GROUP)
            self.run(100)
        self.index = self.machines[1][GROUP].reports[NUMBERS // 2][0]
        self.world.crash(3)

    def run(self, ms: int) -> None:
        """Let time pass."""
        self.world.run(until_ms=self.world.now_ms + ms)

    def damage(self, *nodes: int) -> None:
        """Damage the row of the entry on the disks of these nodes."""
        for node in nodes:
            self.world.nodes[node].disk.damage(GROUP, self.index)


class BacklogMachine(CountingMachine):
    def __init__(self) -> None:
        super().__init__()
        self.kept: dict[int, int] = {}

    def blank(self) -> BacklogMachine:
        return BacklogMachine()

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[Any]:
        if data[offset:].startswith(b"k"):
            self.kept[meta.index] = 1
        return []

    def live(self) -> Mapping[int, int]:
        return self.kept

    def checkpoint(self, *, full: bool) -> list[Row]:
        return [(b"s", b" ".join(b"%d" % index for index in self.kept))]

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        self.kept = dict.fromkeys(map(int, dict(rows).get(b"s", b"").split()), 1)


class Copy:
    """Nodes 1 and 2 have a backlog in some shards, and a compacted log. `rates` has the limits, by node."""

    MACHINE = BacklogMachine

    def __init__(self, rates: Mapping[int, int], shards: Iterable[int] = (1,), entries: int = 100) -> None:
        self._rates = rates
        self.hosts: dict[int, Host] = {}
        self.world = World(1, 3, self._start)
        self.shards = tuple(shards)
        self.backlog_bytes = len(self.shards) * entries * ENTRY_BYTES
        self.sent: list[tuple[int, Any]] = []  # (node, message message)
        for sim in self.world.nodes.values():
            for group in (0, *SHARDS):
                sim.disk.form(group, first_configuration(group, (1, 2, 3), 3))
        self.world.on_send.append(
            lambda sim, envelope: self.sent.extend((sim.id, m) for m in envelope.peer_messages)
        )
        self.world.start(1)
        self.world.start(2)
        self.run(3000)
        for _ in range(entries):
            self.write(KEEP)
        self.run(1000)

    def _start(self, world: World, sim: SimNode) -> Host:
        machines: Any = {group: self.MACHINE() for group in (0, *SHARDS, TRANSIENT_GROUP_BASE + sim.id)}
        rate = self._rates.get(sim.id, 0)
        options = HostOptions(sim.id, roster_of(3, len(SHARDS)), sim.boot, 10, copy_bytes_per_s_max=rate)
        self.hosts[sim.id] = Host(
            options, sim.disk, machines, random.Random(sim.id).randint, world.now_ms, frames=FrameCodec()
        )
        return self.hosts[sim.id]

    def run(self, ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + ms)

    def write(self, data: bytes) -> None:
        for shard in self.shards:
            self.hosts[1].submit(shard, (data,))
        self.world.wake(self.world.nodes[1])
        self.run(20)

    def finish(self, meanwhile: Callable[[], None] = lambda: None) -> float:
        """Run until the late node has caught up and stores every live entry. Returns the seconds."""
        began_ms = self.world.now_ms
        while not all(map(self._has_caught_up, self.shards)):
            assert self.world.now_ms - began_ms < 120_000, "the copy does not finish"
            meanwhile()
            self.run(20)
        for shard in self.shards:
            live = self.hosts[LATE].groups[shard].machine.live()
            assert len(self.shards) * len(live) * ENTRY_BYTES >= self.backlog_bytes
            assert all(KEEP in self.hosts[LATE].directory.entry_data(shard, index) for index in live)
        return (self.world.now_ms - began_ms) / 1000

    def _has_caught_up(self, shard: int) -> bool:
        return self.hosts[LATE].groups[shard].applied >= self.hosts[1].groups[shard].applied - 1

    def leader(self) -> int:
        return self.hosts[1].groups[1].raft.leader

    def messages(self, kind: type) -> list[Any]:
        return [message for _, message in self.sent if isinstance(message, kind)]

    def copied_bytes(self) -> int:
        return sum(map(part_bytes, self.messages(SnapshotPart)))


@pytest.fixture(autouse=True)
def small_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.replication.compactor.CHECKPOINT_BYTES", 3 * ENTRY_BYTES)
    monkeypatch.setattr("cluster.replication.compactor.FOLLOWER_LAG_BYTES_MAX", LAG_ENTRIES_MAX * ENTRY_BYTES)
    monkeypatch.setattr("cluster.repair.snapshot_senders.PINNED_LOG_BYTES_MAX", LAG_ENTRIES_MAX * ENTRY_BYTES)
    monkeypatch.setattr("cluster.repair.snapshot.PART_BYTES_MAX", ENTRY_BYTES)
