"""The size of a group has the entries that are kept beside its log: hollow ones, and those of a snapshot."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import SnapshotMeta
from node.storage import live_sizes
from tests.storage.conftest import FIRST, Harness, entries

KEPT = {1: (3_000, 300), 2: (20, 100_000), 3: (0, 0)}
"""By group: how many entries, and the bytes of each."""


@pytest.fixture
def filled(tmp_path: Path) -> Iterator[Harness]:
    harness = Harness(tmp_path / "data", segment_bytes=4 << 20)
    for group, (count, size) in KEPT.items():
        harness.store.form(group, FIRST)
        for start in range(1, count, 1_000):
            rows = entries(start, min(start + 1_000, count + 1), bytes(size))
            harness.write(GroupWrite(group, live_rows=rows))
    yield harness
    harness.environment.close()


def sizes_after_flush(harness: Harness) -> dict[int, int]:
    harness.writer.close()
    harness.run()
    harness.loop.close()
    return {group: harness.store.log_bytes(group) for group in KEPT}


def assert_about(sizes: dict[int, int], kept: dict[int, tuple[int, int]]) -> None:
    """Pages are not full."""
    for group, (count, size) in kept.items():
        assert 0.9 * count * size <= sizes[group] <= 1.4 * count * size, (group, sizes)


def test_entries_beside_the_log_count_for_their_group(filled: Harness) -> None:
    assert_about(sizes_after_flush(filled), KEPT)


@pytest.mark.parametrize("samples_max", [200, 10_000])
def test_start_finds_the_sizes_of_stored_entries(
    filled: Harness, monkeypatch: pytest.MonkeyPatch, samples_max: int
) -> None:
    monkeypatch.setattr(live_sizes, "SAMPLES_MAX", samples_max)
    again = filled.reopen()
    assert_about(sizes_after_flush(again), KEPT)
    again.environment.close()


def test_trimmed_entries_and_those_of_a_deleted_replica_count_no_more(filled: Harness) -> None:
    again = filled.reopen()
    again.write(
        GroupWrite(1, install=SnapshotMeta(0, 0, 0, FIRST, 0)), GroupWrite(2, trims=list(range(1, 16)))
    )
    assert_about(sizes_after_flush(again), KEPT | {1: (0, 0), 2: (5, 100_000)})
    again.environment.close()
