"""Whole hosts copy large states to a member: how many of their rows each end keeps in memory."""

from collections.abc import Iterable, Iterator

import pytest

from cluster.interfaces import MARK_MAX
from cluster.packed_rows import STAGED_INDEX_MIN
from cluster.repair.snapshot import PARTS_IN_FLIGHT_MAX
from cluster.repair.snapshot_senders import STALLED_MS_MAX
from cluster.replication.envelope import Health, SnapshotOffer, SnapshotPart
from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps
from node.storage.journal.record import write_bytes
from tests.cluster.repair.scenes import (
    ENTRY_BYTES,
    KEEP,
    LAG_ENTRIES_MAX,
    LATE,
    PASS,
    RATE,
    SHARDS,
    BacklogMachine,
    Copy,
    small_limits,  # noqa: F401
)
from tests.sim.disk import Disk
from tests.sweeps import sweep

ROWS = 60
"""Of each state. A row fills a part."""
SMALL_ROWS = 3


class WideMachine(BacklogMachine):
    def blank(self) -> WideMachine:
        return WideMachine()

    def checkpoint(self, *, full: bool) -> list[Row]:
        padding = [(b"p%02d" % number, bytes(ENTRY_BYTES)) for number in range(ROWS)]
        return [*super().checkpoint(full=full), *padding] if self.kept else []

    def restore(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        rows = list(rows)
        assert len(rows) in (0, ROWS + 1)
        super().restore(rows)


class WideCopy(Copy):
    MACHINE = WideMachine

    def held_rows(self) -> dict[int, int]:
        """By group, at the late node."""
        receivers = self.hosts[LATE].receivers._receivers
        return {gid: each.rows.size_bytes // ENTRY_BYTES for gid, each in receivers.items()}

    def staged_blocks(self, node: int) -> list[int]:
        disk = self.world.nodes[node].disk
        return [
            index for gid in self.shards for index in disk.stored_below(gid, MARK_MAX, STAGED_INDEX_MIN - 1)
        ]

    def run_until_rows(self, count: int) -> None:
        for _ in range(1000):
            if max(self.held_rows().values(), default=0) >= count:
                return
            self.run(20)
        pytest.fail("no rows arrive")


def lagging_copy() -> WideCopy:
    """The late node has a state, and has just started again. The others no longer have the log that it lacks."""
    copy = WideCopy({LATE: 10 * RATE}, entries=10)
    copy.world.start(LATE)
    copy.finish()
    copy.run(2000)
    copy.world.crash(LATE)
    for _ in range(LAG_ENTRIES_MAX + 10):
        copy.write(KEEP)
    copy.run(1000)
    copy.world.start(LATE)
    return copy


@pytest.fixture(autouse=True)
def small_states(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.replication.checkpoint.SMALL_STATE_BYTES_MAX", SMALL_ROWS * ENTRY_BYTES)
    monkeypatch.setattr("cluster.repair.snapshot.READ_ROWS_MAX", 8)


def test_a_sender_reads_rows_only_as_it_sends_them(monkeypatch: pytest.MonkeyPatch) -> None:
    copy, read, rows = WideCopy({LATE: RATE}, entries=10), [], Disk.rows
    copy.world.start(LATE)

    def counted(disk: Disk, group: int) -> Iterator[tuple[bytes, bytes]]:
        for row in rows(disk, group):
            read.append(row)
            yield row

    monkeypatch.setattr(Disk, "rows", counted)
    copy.run_until_rows(ROWS // 2)
    assert ROWS // 2 <= len(read) <= ROWS // 2 + 2 * PARTS_IN_FLIGHT_MAX
    copy.finish()


def test_a_sender_that_must_compact_reads_the_other_rows_ahead() -> None:
    copy = WideCopy({LATE: RATE}, entries=10)
    copy.world.start(LATE)
    copy.run_until_rows(10)
    leader = copy.hosts[copy.leader()]
    offered = leader.groups[1].compactor.checkpoint
    leader.health.set_shortage(Health.LOW_ON_DISK)
    for _ in range(150):
        copy.write(PASS)
    assert leader.senders.transfers[1, LATE].meta is offered is not leader.groups[1].compactor.checkpoint
    assert copy.staged_blocks(leader.node) and not leader.senders.transfers[1, LATE].rows_ahead.in_memory
    copy.finish()
    assert not copy.staged_blocks(leader.node)
    parts = [part for part in copy.messages(SnapshotPart) if part.index == offered.index]
    assert parts[-1].last and sum(len(part.rows) for part in parts) > ROWS


def test_a_receiver_keeps_no_large_state_in_memory_and_writes_none_at_once() -> None:
    copy, held_bytes, written_bytes = WideCopy({LATE: RATE}, SHARDS, entries=10), [0], []
    copy.world.on_turn.append(lambda _sim, turn: written_bytes.extend(map(write_bytes, turn.writes)))
    copy.world.start(LATE)
    receivers = copy.hosts[LATE].receivers._receivers
    copy.finish(lambda: held_bytes.extend(each.rows.in_memory.size_bytes for each in receivers.values()))
    assert max(held_bytes) <= SMALL_ROWS * ENTRY_BYTES
    assert max(written_bytes) <= (SMALL_ROWS + 2) * ENTRY_BYTES
    assert sorted(offer.group for offer in copy.messages(SnapshotOffer) if offer.group) == [*SHARDS]
    assert not copy.staged_blocks(LATE)


def test_a_lagging_replica_frees_its_old_state_before_it_loads_the_new_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    copy, old_states = lagging_copy(), []

    def load(machine: WideMachine, rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        old_states.append(dict(copy.hosts[LATE].groups[1].machine.live()))
        yield
        machine.restore(rows)

    monkeypatch.setattr(WideMachine, "restore_in_steps", load)
    copy.finish()
    assert old_states == [{}]


@pytest.mark.parametrize("turns", sweep(range(8), sample=[1, 4, 7]))
def test_a_crash_at_the_end_of_a_copy_leaves_the_old_state_or_the_new_one(turns: int) -> None:
    copy = lagging_copy()
    old_count = len(copy.hosts[LATE].groups[1].machine.live())
    copy.run_until_rows(ROWS - 4)
    sim = copy.world.nodes[LATE]
    mark = sim.disk.mark
    while sim.disk.mark < mark + turns and not copy.hosts[LATE].groups[1].installs:
        copy.run(1)
    copy.world.crash(LATE)
    copy.world.start(LATE)
    group = copy.hosts[LATE].groups[1]
    assert len(group.machine.live()) == old_count or len(group.machine.live()) > LAG_ENTRIES_MAX
    assert not group.raft.recovering
    copy.finish()
    copy.run(1000)
    assert not copy.staged_blocks(LATE)


def test_a_replica_that_cannot_load_what_it_has_installed_gives_up_its_vote(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    copy = lagging_copy()
    group = copy.hosts[LATE].groups[1]

    def fail(_machine: WideMachine, _rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        yield
        raise ValueError

    monkeypatch.setattr(WideMachine, "restore_in_steps", fail)
    while copy.hosts[LATE].groups.get(1) is group:
        copy.run(20)
    view = copy.world.nodes[LATE].disk.view(1)
    assert view.initial_state()[0].recovering and not view.snapshot_meta().index


def test_rows_from_a_deposed_leader_are_freed() -> None:
    copy = WideCopy({LATE: RATE}, entries=10)
    copy.world.start(LATE)
    copy.run_until_rows(10)
    leader, group = copy.leader(), copy.hosts[LATE].groups[1]
    term = group.raft.term
    for host in copy.hosts.values():
        host.senders.offer = lambda *_: None  # as if the next leader had all of its log
    copy.world.crash(leader)
    copy.run(STALLED_MS_MAX)
    assert group.raft.term > term and not copy.held_rows()
    assert not copy.staged_blocks(LATE)
