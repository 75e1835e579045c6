"""What a follower makes of a primary's answers: whole ones, broken ones, and those of another cluster."""

import copy as copying

import pytest

from cluster.backup.stream import (
    BackupFailed,
    DeadSpans,
    End,
    Entries,
    GroupStart,
    RoundWorkTime,
    encode,
    take_records,
)
from cluster.standby import follower as module
from cluster.standby.follower import Follower, Refused
from node.broker.version import NEWEST
from tests.cluster.standby.following import (
    answer,
    begin_round,
    check_equal,
    follow,
    frames,
    replace_messages,
    standby,
)
from tests.cluster.standby.memory_copy import MemoryCopy
from tests.sim.faults.scripted import restart_all
from tests.sim.steps import with_messages


def content(copy: MemoryCopy) -> object:
    """What a promotion would find."""
    copy = copying.deepcopy(copy)
    copy.discard()
    return [copy.instant, *[{k: v for k, v in each.items() if v} for each in (copy.rows, copy.entries)]]


def test_stream_that_breaks_at_any_byte_leaves_the_last_instant() -> None:
    cluster, (follower, copy) = with_messages(3, nodes=1), standby()
    follow(cluster, follower)
    before = content(copy)
    replace_messages(cluster)
    data = answer(cluster, follower)
    for size in range(len(data)):
        follower.begin()
        assert follower.feed(data[:size]) is None
        follower.fail()
        assert content(copy) == before
    assert follower.pause_ms == module.PAUSE_MS_MAX
    follower.begin()
    assert [follower.feed(bytes([byte])) for byte in data][-1] is not None
    check_equal(cluster, copy)
    assert sum(map(len, copy.entries.values())) == 1


@pytest.mark.each_choice
@pytest.mark.parametrize(
    "failing", ["begin", "stage_rows", "stage_dead", "put_entries", "commit", "delete_dead"]
)
@pytest.mark.parametrize("is_restarted", [False, True])
def test_next_round_mends_a_fault_at_any_step(failing: str, is_restarted: bool) -> None:
    def fail(name: str) -> None:
        if name == failing:
            raise OSError

    cluster, (follower, copy) = with_messages(3, nodes=1), standby()
    follow(cluster, follower)
    replace_messages(cluster)
    copy.on_step = fail
    with pytest.raises(OSError):
        follow(cluster, follower)
    copy.on_step = lambda _: None
    if is_restarted:
        copy.crash()
        follower = Follower(copy, NEWEST)
    else:
        follower.fail()
    replace_messages(cluster)
    assert not follow(cluster, follower).is_full
    check_equal(cluster, copy)
    assert sum(map(len, copy.entries.values())) == 1


@pytest.mark.parametrize("ancestors", [[], [("c/0", 5)]], ids=["empty", "restored from an older backup"])
def test_no_other_cluster_replaces_the_copy(ancestors: list[tuple[str, int]]) -> None:
    cluster, (follower, copy) = with_messages(3, nodes=1), standby()
    follow(cluster, follower)
    before, successor = content(copy), with_messages(1, nodes=1)
    other = begin_round(successor, follower.begin(), cluster_id="new")
    with pytest.raises(Refused, match="cluster new, but the copy is of cluster c,"):
        follower.feed(b"".join(frames(successor, other, ancestors=ancestors)))
    follower.fail()
    assert (content(copy), follower.pause_ms) == (before, module.REFUSED_PAUSE_MS)


def test_full_copy_shows_its_progress_and_counts_only_when_it_is_whole() -> None:
    cluster, (follower, copy) = with_messages(1, nodes=1), standby()
    data = answer(cluster, follower)
    assert (follower.feed(data[:-1]), copy.instant) == (None, None)
    assert follower.progress == (True, 1, 1, len(data) - 1)
    assert follower.feed(data[-1:]).instant.cluster_id == "c"
    check_equal(cluster, copy)


def test_newer_primary_is_refused() -> None:
    copy = MemoryCopy()
    with pytest.raises(Refused, match=r"^the primary runs a newer Warren .*: upgrade the standby$"):
        follow(with_messages(1, nodes=1), Follower(copy, NEWEST - 1))
    assert copy.instant is None


def test_rollback_of_the_primary_brings_a_full_copy_and_a_restart_does_not() -> None:
    cluster, (follower, copy) = with_messages(3, nodes=1), standby()
    disks = {1: copying.deepcopy(cluster.world.nodes[1].disk.durable)}
    follow(cluster, follower)
    replace_messages(cluster)
    restart_all(cluster)
    assert not follow(cluster, follower).is_full
    check_equal(cluster, copy)
    assert sum(map(len, copy.entries.values())) == 1
    restart_all(cluster, disks)
    for _ in range(4):  # all logs grow beyond the copy
        restart_all(cluster)
    assert follow(cluster, follower).is_full
    check_equal(cluster, copy)


@pytest.mark.parametrize(
    "fault", ["no entries", "no group", "entries twice", "live entry is dead", "a web page"]
)
def test_answer_that_is_no_round_changes_nothing(fault: str) -> None:
    cluster, (follower, copy) = with_messages(3, nodes=1), standby()
    follow(cluster, follower)
    before = content(copy)
    replace_messages(cluster)
    *records, _ = take_records(bytearray(answer(cluster, follower)))
    (entries,) = [each for each in records if isinstance(each, Entries)]
    index = entries.entries[0].index
    records = {
        "no entries": [each for each in records if each is not entries],
        "no group": [each for each in records if not isinstance(each, GroupStart) or each.group],
        "entries twice": [*records, entries],
        "live entry is dead": [*records, DeadSpans(entries.group, [(index, index)])],
    }.get(fault)
    with pytest.raises(BackupFailed, match=r"check (its|the) address"):
        follower.feed(b"".join(map(encode, [*records, End()])) if records else b"<!doctype html>")
    follower.fail()
    assert content(copy) == before


@pytest.mark.parametrize(
    ("freeze_ms", "work_ms", "pause_ms"), [(5, 5, 2_000), (40, 5, 4_000), (5, 300, 6_000), (900, 5, 10_000)]
)
def test_pause_grows_with_the_cost_of_a_round(freeze_ms: int, work_ms: int, pause_ms: int) -> None:
    cluster, (follower, _) = with_messages(1, nodes=1), standby()
    follow(cluster, follower)
    replace_messages(cluster)
    data = answer(cluster, follower, pause_ms=freeze_ms).removesuffix(encode(End()))
    follower.feed(data + encode(RoundWorkTime(work_ms)) + encode(End()))
    assert follower.pause_ms == pause_ms
