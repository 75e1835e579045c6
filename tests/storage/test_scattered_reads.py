"""What single messages from many entries cost a real store, in bytes read for each byte delivered."""

import random
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.interfaces import GroupWrite, LostEntry
from cluster.replication.origin import BATCH_HEADER
from cluster.types import Entry, EntryKind
from node.broker.effects import Slice
from node.broker.queues import commands
from node.broker.queues.commands.hollow import hollowed
from node.message import codec
from node.message.reference import RECORD_HEAD
from node.relay.frames import read_excerpts
from node.relay.payload import Span
from node.session.delivery import block_indexes
from node.session.delivery.locator import Locator
from node.storage.lmdb import schema
from tests.storage.conftest import FIRST, Harness, entry

INDEXES, RECORDS = range(1, 13), 400
DEAD_LETTERS_INDEX = 3
BEFORE = BATCH_HEADER.pack(1, 1, 1) + b"".join(commands.settle(1, [(1, 1)]))
AT = len(BEFORE)


def record(index: int, number: int) -> bytes:
    body = b"%4d%4d" % (index, number) * (60 + number % 20)
    return RECORD_HEAD.pack(16, len(body)) + bytes(16) + body


def batch(index: int) -> Entry:
    records = [record(index, number) for number in range(RECORDS)]
    if index == DEAD_LETTERS_INDEX:
        command = commands.enqueue_with(0, bytes(8), RECORDS, records, commands.MessageOptions(source_uid=7))
    else:
        command = commands.enqueue(0, bytes(8), RECORDS, records)
    return entry(index, BEFORE + b"".join(command))


class Node:
    """Its caches hold two of the twelve entries."""

    def __init__(self, path: Path, monkeypatch: pytest.MonkeyPatch, source: str) -> None:
        monkeypatch.setattr(block_indexes, "DATA_BYTES_MAX", 500_000)
        self.harness = Harness(path, cache_bytes_max=500_000, segment_bytes=4 << 20)
        self.harness.store.form(1, FIRST)
        self.harness.write(GroupWrite(1, entries=[batch(index) for index in INDEXES]))
        if source == "hollow":
            self.keep_even_messages()
        if source != "journal":
            self.harness = self.harness.reopen()
        self.store, self.read_bytes = self.harness.store, 0
        whole, part = schema.checked_entry, self.store.unchecked_range
        monkeypatch.setattr(schema, "checked_entry", lambda *args: whole(*args[:3], self._counted(args[3])))
        monkeypatch.setattr(self.store, "unchecked_range", lambda *args: self._counted(part(*args)))
        self.block_indexes = block_indexes.BlockIndexes(self.store)
        self.lease, self.relayed, self.entry_nowait = (
            SimpleNamespace(is_valid=True),
            (),
            self.store.entry_nowait,
        )
        self._locator = Locator(self)  # type: ignore[arg-type]

    def _counted(self, data: bytes) -> bytes:
        self.read_bytes += len(data)
        return data

    def keep_even_messages(self) -> None:
        spans = [(AT, number, 1) for number in range(0, RECORDS, 2)]
        rows = [
            each._replace(kind=EntryKind.HOLLOW, data=hollowed(each.data, spans, as_of=99) or b"")
            for each in map(batch, INDEXES)
        ]
        self.harness.write(GroupWrite(1, compact_to=INDEXES[-1], compact_term=1))
        self.harness.write(GroupWrite(1, live_rows=rows, replaced=tuple(INDEXES)))

    def locate(self, index: int, number: int, count: int = 1) -> tuple[bytes, int]:
        data, offset = self._locator.locate(1, Slice(index, AT, number, count, 1))
        return data[offset : codec.skip(data, offset, count)], self._locator.due_ms

    def relay(self, index: int, number: int) -> tuple[bytes, int]:
        ((_, records, due_ms, _),) = read_excerpts(
            self.entry_nowait, 1, [Span(index, AT, number, 1)], self.block_indexes
        )
        return bytes(records), due_ms

    def is_located_dead_letter(self, index: int, number: int) -> bool:
        self.locate(index, number)
        return self._locator.are_dead_letters(1, Slice(index, AT, number, 1, 1))

    def is_relayed_dead_letter(self, index: int, number: int) -> bool:
        (excerpt,) = read_excerpts(self.entry_nowait, 1, [Span(index, AT, number, 1)], self.block_indexes)
        return excerpt[3]

    def take_round_robin(self, numbers: range, count: int = 1) -> None:
        for number in numbers:
            for index in INDEXES:
                expected = b"".join([record(index, number + each) for each in range(count)])
                assert self.locate(index, number, count)[0] == expected


@pytest.fixture
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: Any) -> Iterator[Node]:
    node = Node(tmp_path / "data", monkeypatch, getattr(request, "param", "lmdb"))
    yield node
    node.harness.close()


@pytest.mark.each_choice
@pytest.mark.parametrize("node", ["journal", "lmdb", "hollow"], indirect=True)
@pytest.mark.parametrize("reader", [Node.locate, Node.relay])
@pytest.mark.parametrize("is_shuffled", [False, True])
def test_message_costs_a_block_and_not_its_entry(node: Node, reader: Any, is_shuffled: bool) -> None:
    places = [(index, number) for number in range(0, RECORDS, 2) for index in INDEXES]
    if is_shuffled:
        random.Random(1).shuffle(places)
    for index, number in places:
        assert reader(node, index, number) == (record(index, number), 1000 + index)
    assert node.read_bytes / sum([len(record(*place)) for place in places]) < 13


@pytest.mark.each_choice
@pytest.mark.parametrize("node", ["lmdb", "hollow"], indirect=True)
@pytest.mark.parametrize("reader", [Node.is_located_dead_letter, Node.is_relayed_dead_letter])
def test_entry_and_block_both_tell_a_dead_letter(node: Node, reader: Any) -> None:
    for number in range(0, 20, 2):
        assert [index for index in INDEXES if reader(node, index, number)] == [DEAD_LETTERS_INDEX]
    assert (1, DEAD_LETTERS_INDEX) in node.block_indexes.by_entry


def test_backlog_in_order_is_read_once_and_gets_no_block_index(node: Node) -> None:
    delivered = sum([len(node.locate(index, number)[0]) for index in INDEXES for number in range(RECORDS)])
    assert node.read_bytes < 1.01 * delivered
    assert not node.block_indexes.by_entry


def test_slices_may_span_blocks(node: Node) -> None:
    node.take_round_robin(range(0, RECORDS, 16), count=16)
    assert len(node.block_indexes.by_entry) == len(INDEXES)


def test_damaged_block_is_not_served(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    node.take_round_robin(range(5))
    read = node.store.unchecked_range
    monkeypatch.setattr(node.store, "unchecked_range", lambda *args: read(*args).replace(b" ", b"!"))
    node.take_round_robin(range(5, 10))


def test_entry_may_become_hollow_under_its_block_index(node: Node) -> None:
    node.take_round_robin(range(5))
    node.keep_even_messages()
    node.take_round_robin(range(6, 30, 2))
    with pytest.raises(LostEntry):
        node.locate(1, 31)


def test_block_indexes_keep_to_their_budget_and_go_when_unused(node: Node) -> None:
    node.block_indexes.tick(0, 20_000)
    node.take_round_robin(range(10))
    assert 0 < len(node.block_indexes.by_entry) < len(INDEXES)
    assert node.block_indexes.index_bytes + node.block_indexes.data_bytes < 20_000
    for sweep in (1, 2):
        node.block_indexes.tick(sweep * block_indexes.SWEEP_MS, 20_000)
    assert (node.block_indexes.by_entry, node.block_indexes.reads, node.block_indexes.index_bytes) == (
        {},
        {},
        0,
    )
