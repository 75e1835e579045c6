"""Whole hosts copy large states to a member: how many of their rows each end keeps in memory."""

from collections.abc import Iterable, Iterator

import pytest

from cluster.repair.snapshot import PARTS_IN_FLIGHT_MAX
from cluster.repair.snapshot_senders import NO_PROGRESS_GRACE_MS, STALLED_MS_MAX
from cluster.replication.envelope import Health, SnapshotOffer, SnapshotPart
from cluster.replication.state_machine import Row
from tests.cluster.repair.scenes import (
    ENTRY_BYTES,
    LATE,
    PASS,
    RATE,
    SHARDS,
    BacklogMachine,
    Copy,
    small_limits,  # noqa: F401
)
from tests.sim.disk import Disk

ROWS = 60
"""Of each state. A row fills a part."""
SMALL_ROWS = 3


class WideMachine(BacklogMachine):
    def blank(self) -> "WideMachine":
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
        return {gid: len(each.rows) for gid, each in self.hosts[LATE].receivers._receivers.items()}

    def run_until_rows(self, count: int) -> None:
        for _ in range(1000):
            if max(self.held_rows().values(), default=0) >= count:
                return
            self.run(20)
        pytest.fail("no rows arrive")


@pytest.fixture(autouse=True)
def small_states(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.repair.snapshot_receivers.SMALL_STATE_BYTES_MAX", SMALL_ROWS * ENTRY_BYTES)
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
    copy.finish()
    parts = [part for part in copy.messages(SnapshotPart) if part.index == offered.index]
    assert parts[-1].last and sum(len(part.rows) for part in parts) > ROWS


def test_a_receiver_holds_one_large_state_at_a_time() -> None:
    """Each waits for longer than a sender's patience, and none has to begin again."""
    copy, second_largest = WideCopy({LATE: RATE // 2}, SHARDS, entries=10), []
    copy.world.start(LATE)
    seconds = copy.finish(lambda: second_largest.append(sorted([0, 0, *copy.held_rows().values()])[-2]))
    assert seconds > 3 * STALLED_MS_MAX / 1000
    assert SMALL_ROWS <= max(second_largest) <= SMALL_ROWS + 2 * PARTS_IN_FLIGHT_MAX
    assert sorted(offer.group for offer in copy.messages(SnapshotOffer) if offer.group) == [*SHARDS]


def test_a_large_state_from_a_dead_sender_holds_up_no_other() -> None:
    copy = WideCopy({LATE: RATE}, SHARDS, entries=10)
    copy.world.start(LATE)
    copy.run_until_rows(ROWS // 4)
    receivers = copy.hosts[LATE].receivers._receivers
    first = max(receivers.values(), key=lambda each: len(each.rows))
    others = [each for each in receivers.values() if each.sender != first.sender]
    copy.world.crash(first.sender)
    copy.run(NO_PROGRESS_GRACE_MS + 1500)
    assert max(len(each.rows) for each in others) > SMALL_ROWS + 2 * PARTS_IN_FLIGHT_MAX
    copy.world.start(first.sender)
    copy.finish()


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
