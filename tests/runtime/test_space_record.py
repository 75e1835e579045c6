"""A node remembers the most disk space that it has had."""

from node.runtime.space_record import SPACE_FILE, UPDATE_MS, SpaceRecord
from tests.storage.conftest import Harness, harness

__all__ = ["harness"]

MIB = 1 << 20


def start_with(
    harness: Harness, reachable_bytes: int, *, processes: int = 1, disk_bytes: int = 1_000 * MIB
) -> SpaceRecord:
    space = harness.environment.space
    space.node_bytes_max, space.reachable_bytes, space.disk_bytes = 0, reachable_bytes, disk_bytes
    record = SpaceRecord(harness.environment, processes)
    record.update(1)
    return record


def test_space_that_another_program_has_taken_is_remembered_after_a_restart(harness: Harness) -> None:
    record, space = start_with(harness, 500 * MIB), harness.environment.space
    space.reachable_bytes = 800 * MIB
    record.update(1 + UPDATE_MS)
    start_with(harness, 50 * MIB)
    assert space.node_bytes_max == 800 * MIB


def test_damaged_record_begins_anew(harness: Harness) -> None:
    start_with(harness, 500 * MIB)
    (harness.environment.path / SPACE_FILE).write_bytes(b"\xff{")
    start_with(harness, 50 * MIB)
    assert harness.environment.space.node_bytes_max == 50 * MIB


def test_processes_that_have_yet_to_start_will_take_their_part(harness: Harness) -> None:
    start_with(harness, 500 * MIB, processes=3)
    space = harness.environment.space
    assert space.node_bytes_max == 500 * MIB - 2 * space.fixed_bytes


def test_file_system_that_shrinks_by_the_files_of_others_leaves_the_space_as_it_was(harness: Harness) -> None:
    """The size of a ZFS dataset is what it uses, and what its pool has left."""
    record, space = start_with(harness, 800 * MIB), harness.environment.space
    space.reachable_bytes = space.disk_bytes = 50 * MIB
    record.update(1 + UPDATE_MS)
    assert space.node_bytes_max == 800 * MIB


def test_node_that_starts_on_a_smaller_disk_has_no_more_space_than_that(harness: Harness) -> None:
    start_with(harness, 800 * MIB)
    start_with(harness, 50 * MIB, disk_bytes=100 * MIB)
    assert harness.environment.space.node_bytes_max == 100 * MIB
