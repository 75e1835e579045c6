"""A replay reads its records from LMDB's own pieces, and copies an entry only where that is cheaper or needed."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from cluster.interfaces import GroupWrite, RepairPending
from cluster.replication.origin import BATCH_HEADER
from cluster.types import Entry, EntryKind
from node.broker.effects import Slice
from node.broker.queues import commands
from node.broker.queues.commands.hollow import hollowed
from node.message import codec
from node.message.reference import RECORD_HEAD
from node.session.delivery.block_indexes import BlockIndexes
from node.session.delivery.locator import Locator
from node.storage.errors import CorruptRow
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness, entry
from tests.storage.damage import change_row

INDEXES, RECORDS, AT = range(1, 5), 150, BATCH_HEADER.size
RUNS = [Slice(index, AT, 0, RECORDS, 1) for index in INDEXES]


def records(index: int) -> list[bytes]:
    return [
        RECORD_HEAD.pack(16, 1000) + bytes(16) + b"%4d%4d" % (index, each) * 125 for each in range(RECORDS)
    ]


def batch(index: int, before: bytes = b"") -> Entry:
    """It takes three pieces."""
    command = commands.enqueue(0, bytes(8), RECORDS, records(index))
    return entry(index, b"".join([BATCH_HEADER.pack(1, 1, 1), before, *command]))


class Node:
    """A locator on a store that has its entries only in LMDB."""

    def __init__(self, path: Path) -> None:
        self.harness = Harness(path, segment_bytes=4 << 20)
        self.harness.store.form(1, FIRST)
        self.lease, self.relayed = SimpleNamespace(is_valid=True), ()
        self.store(GroupWrite(1, entries=[batch(index) for index in INDEXES]))

    def store(self, *writes: GroupWrite) -> None:
        for write in writes:
            self.harness.write(write)
        self.harness = self.harness.reopen()
        store = self.harness.store
        self.block_indexes, self.entry_nowait = BlockIndexes(store), store.entry_nowait
        self.lend_entries = store.lend_entries
        self._locator = Locator(self)  # type: ignore[arg-type]

    def read(self, *slices: Slice, bytes_max: int = 1 << 20) -> list[str]:
        """Check the records and the time of each slice that is found, and say how it was."""
        ways = []
        try:
            for piece, due_ms, pieces, offset in self._locator.borrow(1, slices, bytes_max):
                data = b"".join(pieces)
                expected = records(piece.index)[piece.first_record :][: piece.count]
                assert data[offset : codec.skip(data, offset, piece.count)] == b"".join(expected)
                assert due_ms == entry(piece.index).ts
                ways.append("copied" if isinstance(pieces[0], bytes) else "lent")
        finally:
            self._locator.end_loan()
        return ways


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    made = Node(tmp_path)
    yield made
    made.harness.close()


def test_whole_runs_are_lent_up_to_the_entry_that_reaches_the_bound(node: Node) -> None:
    assert node.read(*RUNS) == ["lent"] * 4
    assert node.read(*RUNS, bytes_max=200_000) == ["lent"] * 2
    assert node.read(*RUNS, bytes_max=0) == ["lent"]


def test_part_of_a_run_is_copied_and_its_entry_is_cached_for_the_rest(node: Node) -> None:
    assert node.read(RUNS[0].part(100, RECORDS), RUNS[1], RUNS[2].part(0, 100)) == [
        "copied",
        "lent",
        "copied",
    ]
    assert node.lend_entries(1, [1, 3], 1 << 20) is None


def test_run_that_is_less_than_half_of_its_entry_is_copied(node: Node) -> None:
    other = b"".join(commands.enqueue(0, bytes(8), 2 * RECORDS, records(0) * 2))
    node.store(GroupWrite(1, entries=[batch(5, other)]))
    assert node.read(Slice(5, AT + len(other), 0, RECORDS, 1)) == ["copied"]


def test_command_may_begin_anywhere_near_the_end_of_a_piece(node: Node) -> None:
    places = range(schema.PIECE_BYTES_MAX - schema.ENTRY_HEAD_BYTES - 30, schema.PIECE_BYTES_MAX)
    by_index = dict(enumerate(places, 5))
    node.store(GroupWrite(1, entries=[batch(index, bytes(at - AT)) for index, at in by_index.items()]))
    ways = [node.read(Slice(index, at, 0, RECORDS, 1))[0] for index, at in by_index.items()]
    assert (ways[0], ways[29], ways[30]) == ("lent", "copied", "lent")


def test_entry_beside_the_log_is_lent_unless_it_is_hollow(node: Node) -> None:
    hollow = batch(2)._replace(kind=EntryKind.HOLLOW, data=hollowed(batch(2).data, [(AT, 0, 9)], as_of=99))
    node.store(
        GroupWrite(1, compact_to=4, compact_term=1),
        GroupWrite(1, live_rows=[batch(1), hollow], replaced=(1, 2)),
    )
    assert node.read(RUNS[0], RUNS[1].part(0, 9), RUNS[2]) == ["lent", "copied", "lent"]


def test_row_that_a_write_has_replaced_is_not_lent(node: Node) -> None:
    node.harness.note(GroupWrite(1, truncate_from=3, entries=[batch(3)._replace(term=2)]))
    loan = node.lend_entries(1, INDEXES, 1 << 20)
    assert loan is not None and list(loan.entries) == [1, 2]
    loan.close()


@pytest.mark.parametrize("at", [0, 10, 28, 40_000])
def test_damaged_entry_ends_a_loan_and_is_reported_by_its_read(node: Node, at: int) -> None:
    change_row(node.harness, 3, at)
    loan = node.lend_entries(1, INDEXES, 1 << 20)
    assert loan is not None and list(loan.entries) == [1, 2]
    loan.close()
    with pytest.raises(CorruptRow):
        node.read(*RUNS[2:])


def test_nothing_is_lent_without_the_lease(node: Node) -> None:
    node.lease.is_valid = False
    with pytest.raises(RepairPending):
        node.read(*RUNS)
