"""Snapshot transfers against the real store: what is trimmed while they run, and what must not be missing."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite, RepairPending
from cluster.repair.snapshot import SnapshotReceiver, SnapshotSender
from cluster.types import Entry, HardState, SnapshotMeta
from tests.storage.conftest import FIRST, Harness, entries

MiB = 1 << 20
META = SnapshotMeta(20, 1, 1020, FIRST, 1)


@pytest.fixture
def harness(tmp_path: Path) -> Iterator[Harness]:
    """A store of group 1 with 20 entries of 1 MiB, all of them before its snapshot."""
    made = Harness(tmp_path / "data")
    made.store.form(1, FIRST)
    made.write(GroupWrite(1, entries=entries(1, 21, b"x" * MiB), hard_state=HardState(1, 1, 20)))
    made.write(
        GroupWrite(1, checkpoint=META, checkpoint_rows=[(b"m", b"state")], compact_to=20, compact_term=1)
    )
    yield made
    made.close()


def sent(sender: SnapshotSender) -> list[Entry]:
    found: list[Entry] = []
    while not sender.finished:
        for part in sender.next_parts():
            found += part.entries
            sender.received += 1
    return found


def test_rows_whose_trim_was_in_flight_are_left_out(harness: Harness) -> None:
    """Rows that were dead before the transfer began may vanish while it runs: nobody needs them."""
    sender = SnapshotSender(1, 2, 1, META, 7, 0)
    sender.begin(harness.store, harness.store.entry, 2)
    found = [entry.index for part in sender.next_parts() for entry in part.entries]
    sender.received = sender.sent
    harness.write(GroupWrite(1, trims=[18]))  # handed over before, carried out now
    harness.write(GroupWrite(1))
    found += [entry.index for entry in sent(sender)]
    assert found == [*range(3, 18), 19, 20]


def test_a_transfer_waits_for_a_live_row_that_is_missing(harness: Harness) -> None:
    """A state whose messages are not all there must never be taken for a whole one."""
    missing = {5}

    def read(group: int, index: int) -> Entry:
        if index in missing:
            raise RepairPending
        return harness.store.entry(group, index)

    sender = SnapshotSender(1, 2, 1, META, 7, 0)
    sender.begin(harness.store, read, 0)
    found: list[int] = []
    while parts := sender.next_parts():
        found += [entry.index for part in parts for entry in part.entries]
        sender.received = sender.sent
    assert found == [1, 2, 3, 4] and not sender.finished
    missing.clear()
    assert [entry.index for entry in sent(sender)] == [*range(5, 21)]


def test_parts_of_a_transfer_that_was_given_up_are_not_mixed_in(harness: Harness) -> None:
    """The same state is cut differently for a member that has applied more: a mixture would have gaps."""
    first, second = SnapshotSender(1, 2, 1, META, 7, 0), SnapshotSender(1, 2, 1, META, 8, 0)
    first.begin(harness.store, harness.store.entry, 0)
    second.begin(harness.store, harness.store.entry, 5)
    receiver = SnapshotReceiver(1, 1, META, 8)
    late = first.next_parts()[0]
    assert not receiver.matches(1, late)
    part = second.next_parts()[0]
    assert receiver.matches(1, part) and receiver.add(part)
