"""Large entries of many groups take turns, so that no node holds all of them at once. The tests count bytes."""

import gc
import random
import weakref
from collections import Counter

import pytest

from cluster.interfaces import GroupWrite
from cluster.raft.rpc import AppendEntries
from cluster.repair.snapshot import SnapshotSender
from cluster.replication import compactor
from cluster.replication.envelope import Envelope
from cluster.replication.state_machine import ApplyContext
from cluster.types import GUARANTEED_INFLIGHT_BYTES, Configuration, Entry, SnapshotMeta
from tests.cluster.multiraft import hosts
from tests.sim.disk import Disk
from tests.sim.world import SimNode
from tests.sweeps import sweep

GROUPS = tuple(range(9))
LARGE_BYTES = 2 * GUARANTEED_INFLIGHT_BYTES
PADDING = bytes(LARGE_BYTES)


class Machine(hosts.ListMachine):
    def understands(self, data: bytes, offset: int) -> bool:
        return True

    def apply(self, meta: ApplyContext, data: bytes, offset: int) -> list[int]:
        """A large command is alone in its batch."""
        return super().apply(meta, data[: offset + 8] if len(data) > LARGE_BYTES else data, offset)


class Cluster(hosts.Cluster):
    """Its windows take one large entry. `sent` counts the large appends and batches for each node."""

    def __init__(self, seed: int = 1) -> None:
        self.sent: Counter[str] = Counter()
        super().__init__(seed)
        self.world.on_send.append(self._count)
        self.wait(5_000)

    def make_machine(self, sim: SimNode) -> Machine:
        return Machine(sim.id)

    def _start(self, world, sim):
        host = super()._start(world, sim)
        host.windows.resize(1)
        return host

    def _count(self, _sim: SimNode, envelope: Envelope) -> None:
        for _, message in envelope.messages:
            if isinstance(message, AppendEntries):
                self.sent[f"appends to {message.target}"] += sum(
                    len(e.data) > LARGE_BYTES for e in message.entries
                )
        self.sent["batches"] += sum(len(batch.data) > LARGE_BYTES for batch in envelope.batches)

    def wait(self, duration_ms: int) -> None:
        self.world.run(until_ms=self.world.now_ms + duration_ms)

    def submit_large(self, node: int, group: int) -> int:
        self.number += 1
        sim = self.world.nodes[node]
        self.hosts[node].submit(group, (self.number.to_bytes(8, "big"), PADDING))
        self.submitted.setdefault((node, group), []).append((sim.boot, self.number))
        self.world.wake(sim)
        return self.number

    def led_by(self, node: int) -> list[int]:
        return [gid for gid, group in self.hosts[node].groups.items() if group.leads]

    def is_done(self, node: int, group: int, number: int) -> bool:
        return number in self.done.get((node, group), ())


@pytest.fixture(autouse=True)
def _many_groups(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hosts, "GROUPS", GROUPS)


def test_message_for_all_groups_is_copied_for_one_at_a_time() -> None:
    cluster, copied = Cluster(), []
    handles = cluster.hosts[1].handles.values()
    cluster.world.on_step.append(
        lambda: copied.append(sum(each.pipeline.unapplied_bytes for each in handles))
    )
    numbers = [cluster.submit_large(1, group) for group in GROUPS]
    cluster.wait(1_000)
    assert max(copied) // LARGE_BYTES == 1
    assert all(cluster.is_done(1, group, number) for group, number in zip(GROUPS, numbers, strict=True))


def test_follower_with_a_slow_disk_gets_one_large_entry_from_each_leader() -> None:
    cluster = Cluster()
    cluster.world.stall_disk(3)
    led = {node: cluster.led_by(node) for node in (1, 2)}
    numbers = {(node, gid): cluster.submit_large(node, gid) for node in led for gid in led[node]}
    cluster.wait(400)
    assert len(numbers) > 2 == cluster.sent["appends to 3"]
    assert all(cluster.is_done(*key, number) for key, number in numbers.items())
    cluster.world.stall_disk(3, is_stalled=False)
    cluster.wait(1_000)
    assert cluster.sent["appends to 3"] == len(numbers)
    cluster.check()


def test_node_that_starts_gets_each_entry_that_it_has_missed_once_and_in_turn() -> None:
    cluster = Cluster()
    cluster.world.crash(3)
    cluster.wait(3_000)
    for group in GROUPS:
        cluster.submit_large(1, group)
    cluster.wait(1_000)
    cluster.sent.clear()
    cluster.world.nodes[3].sync_ms = (250, 250)  # several heartbeats
    cluster.world.start(3)
    cluster.world.heal()
    held, disk = [0], cluster.world.nodes[3].disk
    logs = [group.raft.log for group in cluster.hosts[3].groups.values()]
    cluster.world.on_step.append(
        lambda: held.append(
            sum(
                len(disk.data(gid, index)) > LARGE_BYTES
                for gid, log in zip(GROUPS, logs, strict=True)
                for index in range(log.persisted + 1, log.written + 1)
            )
        )
    )
    cluster.wait(6_000)
    assert max(held) <= 2
    assert cluster.sent["appends to 3"] == len(GROUPS)
    cluster.check()


def test_snapshot_sends_one_large_entry_at_a_time_and_keeps_none() -> None:
    class Data(bytes):
        """It counts its instances."""

        count = 0

        def __del__(self) -> None:
            Data.count -= 1

    def read(_group: int, index: int) -> Entry:
        Data.count += 1
        return Entry(index, 1, 1, 0, Data(LARGE_BYTES))

    disk, first = Disk(), Configuration((1, 2, 3))
    disk.form(1, first)
    disk.note([GroupWrite(1, entries=[Entry(index, 1, 1, 0, b"") for index in (1, 2, 3)])])
    sender = SnapshotSender(1, 2, 1, SnapshotMeta(3, 1, 0, first, 0), 1, 0)
    sender.begin(disk, read, 0)
    sizes = []
    while not sender.finished:
        sizes.append([len(part.entries) for part in sender.next_parts()])
        sender.received = sender.sent
    assert (sizes, Data.count) == ([[1], [1], [1], [0]], 0)


def test_ended_snapshot_is_freed_without_a_collection_of_cycles(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(compactor, "CHECKPOINT_ENTRIES", 3)
    cluster = Cluster()
    cluster.world.crash(3)
    cluster.wait(2_000)
    for _ in range(10):
        cluster.submit(1, 1)
        cluster.wait(50)
    parts, make_parts = [], SnapshotSender._make_parts

    def watch(*arguments):
        generator = make_parts(*arguments)
        parts.append(weakref.ref(generator))
        return generator

    monkeypatch.setattr(SnapshotSender, "_make_parts", watch)
    gc.disable()
    try:
        cluster.settle(3)
        assert parts and not any(each() for each in parts)
    finally:
        gc.enable()


def test_small_command_passes_while_the_windows_are_full() -> None:
    cluster = Cluster()
    (first, second), third = cluster.led_by(1)[:2], cluster.led_by(2)[0]
    cluster.world.nodes[2].sync_ms = cluster.world.nodes[3].sync_ms = (200, 200)
    large = [cluster.submit_large(1, group) for group in (first, second)]
    small = cluster.submit(1, third)
    cluster.wait(300)
    assert cluster.is_done(1, third, small) and not cluster.is_done(1, second, large[1])


def test_batch_for_a_group_without_a_leader_holds_up_no_other() -> None:
    cluster = Cluster()
    lost, healthy = cluster.led_by(2)[0], cluster.led_by(1)[0]

    def lose_group(_sim: SimNode, envelope: Envelope) -> None:
        envelope.messages[:] = [each for each in envelope.messages if each[0] != lost]

    cluster.world.on_send.append(lose_group)
    cluster.submit_large(1, lost)
    cluster.wait(10)
    number = cluster.submit_large(1, healthy)
    cluster.wait(3_000)
    assert cluster.is_done(1, healthy, number)


def test_member_with_a_full_disk_is_not_sent_a_large_entry_again_and_again() -> None:
    cluster = Cluster()
    group = cluster.led_by(1)[0]
    cluster.world.crash(3)
    cluster.wait(2_000)
    cluster.submit_large(1, group)
    cluster.submit(1, group)
    cluster.wait(100)
    cluster.sent.clear()
    cluster.world.nodes[3].disk.is_full = True
    cluster.world.start(3)
    cluster.world.heal()
    for _ in range(100):
        cluster.submit(1, group)
        cluster.wait(30)
    assert 1 <= cluster.sent["appends to 3"] <= 3


def test_large_batch_is_not_repeated_while_it_may_be_on_its_way() -> None:
    cluster = Cluster()
    cluster.hosts[1].windows.resize(1 << 30)
    cluster.world.on_receive.append(lambda _, envelope: envelope.batches.clear())
    for _ in range(4):
        cluster.submit_large(1, cluster.led_by(2)[0])
    cluster.wait(2_900)
    assert cluster.sent["batches"] == 4
    cluster.world.on_receive.clear()
    cluster.wait(4_000)
    cluster.check()


@pytest.mark.parametrize("seed", sweep(range(1, 9), sample=[1]))
def test_large_commands_of_all_nodes_arrive_through_faults(seed: int) -> None:
    cluster, rng = Cluster(seed), random.Random(seed)
    world = cluster.world
    for _ in range(6):
        for _ in range(6):
            submit = cluster.submit_large if rng.random() < 0.5 else cluster.submit
            submit(rng.choice(cluster.alive()), rng.choice(GROUPS))
        cluster.wait(rng.choice((1, 5, 300)))
        node, other = rng.sample(list(world.nodes), 2)
        if world.nodes[node].process is None:
            world.start(node)
        elif rng.random() < 0.5 and len(cluster.alive()) == 3:
            world.crash(node)
        else:
            world.break_link(node, other)
    cluster.settle(8)
    cluster.check()
    assert not any(host.windows.waiting for host in cluster.hosts.values())
