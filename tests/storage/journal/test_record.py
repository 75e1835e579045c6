"""A record of the journal says exactly what was submitted, and nothing else is taken for one."""

from dataclasses import fields, replace

from hypothesis import given
from hypothesis import strategies as st

from cluster.interfaces import GroupWrite
from cluster.packed_rows import PackedRows
from cluster.types import Configuration, Entry, HardState, SnapshotMeta
from node.storage.journal import codec, record
from node.storage.journal.record import Journaled
from node.storage.lmdb import schema

SEED = b"of this directory"

u32 = st.integers(0, 2**32 - 1)
u64 = st.integers(0, 2**64 - 1)
nodes = st.lists(st.integers(1, 99), max_size=3).map(tuple)
configurations = st.builds(Configuration, nodes, nodes, nodes, nodes, st.booleans())
positions = st.builds(SnapshotMeta, u64, u64, u64, configurations, u32)
payload = st.one_of(st.binary(max_size=20), st.just(b"x" * 70_000))
row_keys = st.binary(max_size=schema.ROW_KEY_BYTES_MAX)
live_entries = st.builds(Entry, u64, u64, st.integers(0, 255), u64, payload)


@st.composite
def writes(draw: st.DrawFn) -> GroupWrite:
    """Any write that a group may submit."""
    write = GroupWrite(draw(u32))
    if draw(st.booleans()):
        write.install = draw(positions)
        if draw(st.booleans()):
            write.install_staged = range(1 << 61, (1 << 61) + draw(st.integers(1, 1 << 24)))
        else:
            write.install_rows = PackedRows.of(draw(st.lists(st.tuples(row_keys, payload), max_size=3)))
        write.install_applied = draw(u64)
    if draw(st.booleans()):
        write.checkpoint = draw(positions)
        write.checkpoint_rows = draw(st.lists(st.tuples(row_keys, st.none() | payload), max_size=3))
    if draw(st.booleans()):
        write.compact_to, write.compact_term = draw(u64), draw(u64)
    write.truncate_from = draw(st.none() | u64)
    first = draw(st.integers(0, 2**63))
    data = draw(st.lists(payload, max_size=3))
    write.entries = [Entry(index, draw(u64), 1, draw(u64), one) for index, one in enumerate(data, first)]
    write.hard_state = draw(st.none() | st.builds(HardState, u64, u32, u64, st.booleans()))
    indexes = st.lists(st.integers(0, record.REPLACED_BIT - 1), max_size=5)
    write.trims, write.replaced = draw(indexes), tuple(draw(indexes))
    write.live_rows = draw(st.lists(live_entries, max_size=3))
    return write


def joined(group_writes: list[GroupWrite], sequence: int = 1) -> bytes:
    body = record.encode(group_writes)
    data = b"".join([record.header(sequence, body, SEED), *body.meta, *body.rows])
    assert len(data) == body.length
    return data


def decoded(data: memoryview, at: int) -> list[Journaled]:
    lengths = record.lengths_at(data, at, SEED)
    assert lengths is not None
    rows_at = at + record.HEADER_BYTES + lengths[1]
    found = record.decode(data, at, lengths[1], 3)
    assert found is not None
    assert rows_at + lengths[2] == len(data)
    return found


@given(st.lists(writes(), max_size=3), u64, st.integers(0, 100))
def test_what_was_written_is_decoded(group_writes: list[GroupWrite], sequence: int, at: int) -> None:
    """All fields of all writes come back, and the rows stand where `locate` reports them."""
    data = memoryview(bytes(at) + joined(group_writes, sequence))
    lengths = record.lengths_at(data, at, SEED)
    assert lengths is not None and lengths[0] == sequence
    found = decoded(data, at)
    rows_at = at + record.HEADER_BYTES + lengths[1]
    located = record.locate(group_writes, 3, rows_at)
    assert [(one.entries, one.live_rows) for one in found] == [
        (one.entries, one.live_rows) for one in located
    ]

    def entry(group: int, location: record.RowLocation) -> Entry:
        row = data[location.offset : location.offset + location.length]
        return schema.decode_entry(group, location.index, [row])

    restored = [
        replace(
            one.write,
            entries=[entry(one.write.group, location) for location in one.entries],
            live_rows=[entry(one.write.group, location) for location in one.live_rows],
        )
        for one in found
    ]
    assert restored == group_writes


def plain(write: GroupWrite) -> GroupWrite:
    return GroupWrite(write.group, entries=write.entries, hard_state=write.hard_state)


@given(st.lists(writes() | writes().map(plain), max_size=3), u64)
def test_the_compiled_codec_agrees_with_its_reference(group_writes: list[GroupWrite], sequence: int) -> None:
    body = record.encode(group_writes)
    assert codec.encode(group_writes) == body
    assert codec.header(sequence, body, SEED) == record.header(sequence, body, SEED)
    assert codec.locate(group_writes, 3, 77) == record.locate(group_writes, 3, 77)


def test_the_compiled_codec_agrees_on_many_rows_of_all_lengths() -> None:
    rows = [(b"%d" % n, bytes([n % 251]) * (n % 520) if n % 7 else None) for n in range(5_000)]
    write = GroupWrite(1, checkpoint=SnapshotMeta(1, 2, 3, Configuration((1,)), 4), checkpoint_rows=rows)
    assert codec.encode([write]) == record.encode([write])


def test_the_blocks_of_a_snapshot_are_not_copied_and_do_not_show_in_the_record() -> None:
    rows = [(b"%d" % n, bytes([n]) * (7 * n)) for n in range(250)]
    packed = PackedRows.chain(PackedRows.of(rows[at : at + 100]) for at in range(0, 400, 100))
    write = GroupWrite(1, install=SnapshotMeta(1, 2, 3, Configuration((1,)), 4), install_rows=packed)
    body = codec.encode([write, GroupWrite(2, trims=[1])])
    kept = [part.obj for part in body.meta if isinstance(part, memoryview)]
    assert list(map(id, kept)) == list(map(id, packed.blocks)) and len(kept) == 3
    data = b"".join([codec.header(1, body, SEED), *body.meta])
    assert data == joined([replace(write, install_rows=PackedRows.of(rows)), GroupWrite(2, trims=[1])])
    assert list(decoded(memoryview(data), 0)[0].write.install_rows) == rows


def test_the_compiled_codec_overlooks_no_field() -> None:
    """Each alone; a field that is added to a write must be added here."""
    position, rows = SnapshotMeta(1, 2, 3, Configuration((1,)), 4), [Entry(5, 1, 1, 9, b"data")]
    alone = [
        {"install": position, "install_rows": PackedRows.of([(b"k", b"v")]), "install_applied": 1},
        {"install": position, "install_staged": range(7, 9)},
        {"truncate_from": 0},
        {"entries": rows},
        {"hard_state": HardState(0, 0, 0)},
        {"checkpoint": position, "checkpoint_rows": [(b"k", None)]},
        {"compact_to": 0, "compact_term": 1},
        {"trims": [1]},
        {"live_rows": rows},
        {"replaced": (1,)},
    ]
    assert {"group", "is_retained"}.union(*alone) == {field.name for field in fields(GroupWrite)}
    group_writes = [GroupWrite(1, **changes) for changes in alone]
    assert codec.encode(group_writes) == record.encode(group_writes)


def has_pubrec(data: bytes, seed: bytes = SEED) -> bool:
    view = memoryview(data)
    lengths = record.lengths_at(view, 0, seed)
    if lengths is None:
        return False
    return record.decode(view, 0, lengths[1], 0) is not None


def test_no_flipped_bit_and_no_cut_goes_unnoticed() -> None:
    """Every byte of a record is covered by a checksum."""
    entries = [Entry(5, 1, 1, 9, b"data"), Entry(6, 1, 1, 9, b"more")]
    write = GroupWrite(1, entries=entries, hard_state=HardState(1, 2, 3), trims=[1], live_rows=entries[:1])
    data = joined([write])
    assert has_pubrec(data)
    for at in range(len(data)):
        spoiled = bytearray(data)
        spoiled[at] ^= 4
        assert not has_pubrec(bytes(spoiled)), at
        assert not has_pubrec(data[:at]), at
        assert not has_pubrec(data[:at] + bytes(len(data) - at)) or data[at:].strip(b"\0") == b"", at


def test_record_of_another_directory_is_none() -> None:
    """The seed is the directory's own: neither a copied file nor a crafted message counts."""
    data = joined([GroupWrite(1, entries=[Entry(1, 1, 1, 1, joined([GroupWrite(1)]))])])
    assert has_pubrec(data)
    assert not has_pubrec(data, b"of another")
