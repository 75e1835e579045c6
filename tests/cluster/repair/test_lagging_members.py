"""A leader keeps the log that a member still lacks, up to a bound, and goes on with its checkpoints meanwhile."""

import pytest

from tests.cluster.repair.scenes import (
    ENTRY_BYTES,
    LAG_ENTRIES_MAX,
    LATE,
    PASS,
    RATE,
    Copy,
    small_limits,  # noqa: F401
)


@pytest.fixture(autouse=True)
def narrow_window(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("cluster.raft.leader.window_bytes", lambda *_: 2 * ENTRY_BYTES)
    monkeypatch.setattr("cluster.raft.leader.GUARANTEED_INFLIGHT_BYTES", 4 * ENTRY_BYTES)
    monkeypatch.setattr("cluster.raft.state.CAUGHT_UP_LAG_MAX", 2)


def with_follower() -> Copy:
    copy = Copy({}, entries=0)
    copy.world.start(LATE)
    copy.run(1_000)
    assert copy.leader() != LATE
    return copy


def longest_log(copy: Copy, writes: int) -> int:
    lengths = []
    for _ in range(writes):
        copy.write(PASS)
        view = copy.world.nodes[copy.leader()].disk.view(1)
        lengths.append(view.last_index() - view.first_index())
    return max(lengths)


def test_member_that_gains_on_the_log_needs_no_second_snapshot() -> None:
    """The bound counted from the first snapshot, so the log was cut just before the member had caught up."""
    copy = Copy({LATE: RATE}, entries=14)
    copy.world.start(LATE)
    while not copy.hosts[LATE].receivers.received_bytes:
        copy.run(20)
    copy.world.nodes[LATE].sync_ms = (60, 60)
    late = copy.hosts[LATE].groups[1]
    assert LAG_ENTRIES_MAX / 2 < longest_log(copy, 3 * LAG_ENTRIES_MAX) < LAG_ENTRIES_MAX + 30
    copy.finish()
    assert late.installs == 1


def test_slow_follower_catches_up_from_the_log() -> None:
    """A snapshot would close its clients."""
    copy = with_follower()
    leader = copy.hosts[copy.leader()].groups[1]
    copy.world.nodes[LATE].sync_ms = (1_000, 1_000)
    assert longest_log(copy, LAG_ENTRIES_MAX // 2) > LAG_ENTRIES_MAX // 3
    assert leader.applied - leader.compactor.checkpoint.index <= 3
    copy.world.nodes[LATE].sync_ms = (0, 5)
    copy.finish()
    assert copy.hosts[LATE].groups[1].installs == 0
    longest_log(copy, 6)
    assert longest_log(copy, 6) < 10


def test_stuck_follower_costs_a_bounded_log() -> None:
    copy = with_follower()
    copy.world.nodes[LATE].sync_ms = (6_000, 6_000)
    assert longest_log(copy, 2 * LAG_ENTRIES_MAX) <= LAG_ENTRIES_MAX + 6
    copy.world.nodes[LATE].sync_ms = (0, 5)
    copy.finish()
    assert copy.hosts[LATE].groups[1].installs == 1


def test_dead_follower_costs_no_log() -> None:
    copy = with_follower()
    copy.world.crash(LATE)
    copy.run(100)
    assert longest_log(copy, 30) < 10
