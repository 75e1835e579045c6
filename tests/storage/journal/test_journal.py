"""The ring of files: what was appended is found again, what was torn is not, and nothing is missed in silence."""

import errno
import os
import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from cluster.interfaces import GroupWrite
from cluster.types import Configuration, SnapshotMeta
from node.storage.errors import DamagedStore
from node.storage.journal import record, replay
from node.storage.journal.aio import AlignedBuffer, AsyncWrite
from node.storage.journal.blocks import BLOCK_BYTES, DATA_BYTES, SECTOR_BYTES
from node.storage.journal.journal import BUFFER_BYTES, SEGMENT_ENTRIES_MAX, SEGMENTS, Journal
from node.storage.journal.record import Journaled
from node.storage.lmdb import schema
from tests.storage.conftest import entries, entry, finish

SEGMENT = 8 * BLOCK_BYTES


def opened(
    path: Path, flushed: int = 0, promised: int = 0, *, is_new: bool = False, sync: bool = False
) -> Journal:
    return Journal(
        path, seed=b"5", flushed=flushed, promised=promised, is_new=is_new, sync=sync, segment_bytes=SEGMENT
    )


@pytest.fixture
def journal(tmp_path: Path) -> Iterator[Journal]:
    """Empty; the next record has the number 1."""
    journal = opened(tmp_path, is_new=True)
    journal.begin(0)
    yield journal
    journal.close()


def append(journal: Journal, *writes: GroupWrite) -> list[Journaled]:
    body = record.encode(writes)
    assert journal.reserve(body.length)
    return finish(journal, body, writes)


def write_of(number: int, blocks: int = 1) -> GroupWrite:
    return GroupWrite(1, entries=[entry(number, bytes([number]) * (blocks * DATA_BYTES - 100))])


def replayed(path: Path, flushed: int = 0, promised: int = 0) -> list[int]:
    """Numbers of the records that a new life finds."""
    journal = opened(path, flushed, promised)
    try:
        return [item.sequence for item in journal.records()]
    finally:
        journal.close()


def edit(path: Path, segment: int, change: Callable[[bytearray], None]) -> None:
    file = path / f"journal.{segment}"
    data = bytearray(file.read_bytes())
    change(data)
    file.write_bytes(data)


def test_records_are_found_in_order_over_all_segments(journal: Journal, tmp_path: Path) -> None:
    """20 records fill three segments; a start finds those that LMDB lacks."""
    places = [append(journal, write_of(number))[0].entries[0] for number in range(1, 21)]
    assert {location.segment for location in places} == {0, 1, 2}
    assert journal.unflushed_bytes == 20 * BLOCK_BYTES
    assert replayed(tmp_path) == list(range(1, 21))
    assert replayed(tmp_path, 8) == list(range(9, 21))
    assert replayed(tmp_path, 20) == []


@pytest.mark.parametrize("blocks", [1, 3])
def test_records_are_found_across_the_pieces_of_a_scan(
    journal: Journal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, blocks: int
) -> None:
    monkeypatch.setattr(replay, "SCAN_CHUNK_BYTES", blocks * BLOCK_BYTES)
    for number in range(1, 6):
        append(journal, write_of(number, number))
    assert replayed(tmp_path) == [1, 2, 3, 4, 5]


def test_row_is_read_back_by_its_place(journal: Journal) -> None:
    """A location is all that is kept of an entry in memory."""
    written = entries(1, 4, b"x" * 3000)
    (journaled,) = append(journal, GroupWrite(1, entries=written, live_rows=[entry(9, b"live")]))
    locations = [*journaled.entries, *journaled.live_rows]
    read = [schema.decode_entry(1, location.index, [journal.read(location)]) for location in locations]
    assert read == [*written, entry(9, b"live")]


@pytest.mark.parametrize("sync", [False, True])
def test_large_record_makes_its_file_larger_for_a_while(tmp_path: Path, sync: bool) -> None:
    """A turn is never cut; the file shrinks when it is released, or at the next start."""
    journal = opened(tmp_path, is_new=True, sync=sync)
    journal.begin(0)
    append(journal, write_of(1))
    (location,) = append(journal, write_of(2, 30))[0].entries
    append(journal, write_of(3))
    assert (location.segment, journal.segment) == (1, 2)
    assert (tmp_path / "journal.1").stat().st_size == 30 * BLOCK_BYTES
    assert replayed(tmp_path) == [1, 2, 3]
    journal.release(1)
    assert (tmp_path / "journal.1").stat().st_size == SEGMENT
    assert journal.unflushed_bytes == 2 * BLOCK_BYTES
    append(journal, write_of(4, 30))
    journal.begin(4)
    assert {(tmp_path / f"journal.{n}").stat().st_size for n in range(SEGMENTS)} == {SEGMENT}
    journal.close()


def test_segment_is_closed_when_it_has_many_entries(journal: Journal) -> None:
    """What is kept of entries in memory is bounded by their number too."""
    append(journal, GroupWrite(1, live_rows=entries(1, SEGMENT_ENTRIES_MAX + 1, b"")))
    append(journal, write_of(1))
    assert journal.segment == 1


def test_segment_is_closed_when_it_has_many_rows(journal: Journal, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.storage.journal.journal.SEGMENT_ENTRIES_MAX", 2)
    meta = SnapshotMeta(1, 1, 0, Configuration((1,)), 0)
    append(journal, GroupWrite(1, checkpoint=meta, checkpoint_rows=[(b"a", b""), (b"b", None)]))
    append(journal, write_of(1))
    assert journal.segment == 1


def test_writer_waits_for_a_free_segment(journal: Journal) -> None:
    """The ring is bounded: who appends faster than LMDB can take over has to wait."""
    for number in range(1, SEGMENTS + 1):
        append(journal, write_of(number, 6))
    assert not journal.reserve(6 * BLOCK_BYTES)
    journal.release(3)
    assert journal.reserve(6 * BLOCK_BYTES)
    assert journal.segment == 3


def test_at_the_end_nobody_waits(journal: Journal, tmp_path: Path) -> None:
    """Nobody releases segments any more: the last file grows instead."""
    journal.end()
    numbers = range(1, SEGMENTS + 5)
    for number in numbers:
        append(journal, write_of(number, 6))
    assert replayed(tmp_path) == list(numbers)


def test_stale_content_of_a_segment_does_not_count(journal: Journal, tmp_path: Path) -> None:
    """Released segments are written over from their beginning; a stale record is recognised by its sequence."""
    for number in range(1, 18):
        append(journal, write_of(number))
    for segment in (0, 1):
        journal.release(segment)
    last = 8 * SEGMENTS + 3
    for number in range(18, last + 1):
        append(journal, write_of(number))
    assert journal.segment == 0
    assert replayed(tmp_path, 16) == list(range(17, last + 1))


def flip(path: Path, segment: int, at: int, bit: int = 1) -> None:
    edit(path, segment, lambda data: data.__setitem__(at, data[at] ^ bit))


def files(path: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for file in sorted(path.glob("journal.*"))}


def torn(before: bytes, after: bytes, is_lost: Callable[[], bool]) -> bytes | None:
    """A file of which some sectors of the last write are not on the disk; None if all are."""
    mixed, old = bytearray(after), before.ljust(len(after), b"\0")
    for at in range(0, len(after), SECTOR_BYTES):
        if after[at : at + SECTOR_BYTES] != old[at : at + SECTOR_BYTES] and is_lost():
            mixed[at : at + SECTOR_BYTES] = old[at : at + SECTOR_BYTES]
    return None if mixed == after else bytes(mixed)


@pytest.mark.each_choice
@pytest.mark.parametrize("life", [1, 2])
@pytest.mark.parametrize("size", [1, 2, 5])
def test_torn_record_is_left_out_whichever_sectors_are_old(
    journal: Journal, tmp_path: Path, life: int, size: int
) -> None:
    """An append that did not end was never promised; what stood there before is blank or stale."""
    draw = random.Random(size)
    if life == 2:
        for number in range(1, 8):
            append(journal, write_of(number))
        journal.begin(7)
    flushed = journal.sequence
    append(journal, write_of(10))
    before = files(tmp_path)
    append(journal, write_of(11, size))
    after = files(tmp_path)
    file = tmp_path / "journal.0"
    sectors = size * BLOCK_BYTES // SECTOR_BYTES
    only = [{lost} for lost in range(sectors)] + [set(range(sectors)) - {kept} for kept in range(sectors)]
    for lost in [*only, *({at for at in range(sectors) if draw.random() < 0.5} for _ in range(20))]:
        sector = iter(range(sectors))
        mixed = torn(before[file], after[file], lambda sector=sector, lost=lost: next(sector) in lost)
        if mixed is not None:
            file.write_bytes(mixed)
            assert replayed(tmp_path, flushed) == [flushed + 1]


def test_no_flipped_bit_loses_what_was_promised(journal: Journal, tmp_path: Path) -> None:
    """Wherever it is, in the last record too: all records are found, or the store says that it is damaged."""
    for number in range(1, 12):
        append(journal, write_of(number))
    journal.release(0)
    append(journal, write_of(12, 3))
    append(journal, write_of(13))
    expected = list(range(9, 14))
    assert replayed(tmp_path, 8) == expected
    draw = random.Random(3)
    outcomes = []
    for _ in range(300):
        segment, at, bit = draw.randrange(3), draw.randrange(SEGMENT), 1 << draw.randrange(8)
        flip(tmp_path, segment, at, bit)
        try:
            assert replayed(tmp_path, 8) == expected
            outcomes.append("intact")
        except DamagedStore:
            outcomes.append("damaged")
        flip(tmp_path, segment, at, bit)
    assert min(outcomes.count("intact"), outcomes.count("damaged")) > 50


def test_damage_is_reported_in_one_line(journal: Journal, tmp_path: Path) -> None:
    """It names the directory, the file and the record."""
    append(journal, write_of(1))
    flip(tmp_path, 0, 1000)
    with pytest.raises(DamagedStore) as caught:
        replayed(tmp_path)
    assert str(caught.value) == (
        f"data directory {tmp_path} is damaged: record 1 in journal.0 does not match its checksum"
    )


@pytest.mark.each_choice
@pytest.mark.parametrize("count", [1, SECTOR_BYTES, BLOCK_BYTES, 3 * BLOCK_BYTES])
@pytest.mark.parametrize("content", [b"\0", b"\xff", b"data of another file. "])
def test_sectors_with_foreign_content_are_damage_in_the_last_record_too(
    journal: Journal, tmp_path: Path, count: int, content: bytes
) -> None:
    """A disk that loses power leaves what was there; only a disk that is damaged leaves something else."""
    append(journal, write_of(1))
    append(journal, write_of(2, 3))

    def spoil(data: bytearray) -> None:
        data[2 * BLOCK_BYTES : 2 * BLOCK_BYTES + count] = (content * count)[:count]

    edit(tmp_path, 0, spoil)
    with pytest.raises(DamagedStore, match=r"journal\.0"):
        replayed(tmp_path)


def test_later_record_shows_that_one_is_missing(journal: Journal, tmp_path: Path) -> None:
    """A file with older contents is valid in itself: what was begun later tells, even if it is torn itself."""
    for number in range(1, 9):
        append(journal, write_of(number))
    older = files(tmp_path)[tmp_path / "journal.0"]
    append(journal, write_of(9, 8))
    for number in range(10, 18):
        append(journal, write_of(number))
    (tmp_path / "journal.1").write_bytes(older)
    with pytest.raises(DamagedStore, match="record 9 of the journal is missing, but a later one is there"):
        replayed(tmp_path, 8)
    blank = files(tmp_path)[tmp_path / "journal.9"]
    last = tmp_path / "journal.2"
    last.write_bytes(blank[:SECTOR_BYTES] + last.read_bytes()[SECTOR_BYTES:BLOCK_BYTES] + blank[BLOCK_BYTES:])
    with pytest.raises(DamagedStore, match="record 9 of the journal is missing, but a later one was begun"):
        replayed(tmp_path, 8)


def test_record_that_lmdb_knew_to_be_durable_must_be_there(journal: Journal, tmp_path: Path) -> None:
    """Should all files come back with older contents, LMDB remembers how far they had come."""
    append(journal, write_of(1))
    older = files(tmp_path)
    append(journal, write_of(2))
    for file, content in older.items():
        file.write_bytes(content)
    assert replayed(tmp_path, promised=1) == [1]
    with pytest.raises(DamagedStore, match="record 2 of the journal is missing"):
        replayed(tmp_path, promised=2)


def test_swapped_files_lose_nothing(journal: Journal, tmp_path: Path) -> None:
    """A record is known by its number, not by its file."""
    for number in range(1, 17):
        append(journal, write_of(number))
    contents = files(tmp_path)
    for one, other in ((0, 1), (1, 0)):
        (tmp_path / f"journal.{one}").write_bytes(contents[tmp_path / f"journal.{other}"])
    assert replayed(tmp_path) == list(range(1, 17))


def test_file_of_another_directory_is_damage(journal: Journal, tmp_path: Path) -> None:
    """Its stamps are made with another seed."""
    (tmp_path / "other").mkdir()
    other = Journal(tmp_path / "other", seed=b"6", flushed=0, is_new=True, sync=False, segment_bytes=SEGMENT)
    other.close()
    (tmp_path / "journal.3").write_bytes((tmp_path / "other" / "journal.3").read_bytes())
    with pytest.raises(DamagedStore, match=r"journal\.3: the sector at byte 0 bears no valid stamp"):
        replayed(tmp_path)


@pytest.mark.parametrize("size", [None, 0, 1, SEGMENT - BLOCK_BYTES, SEGMENT - 1])
def test_file_that_is_missing_or_too_short_is_damage(
    journal: Journal, tmp_path: Path, size: int | None
) -> None:
    """Whoever deletes a file of the journal, or a part of it, deletes confirmed messages."""
    append(journal, write_of(1))
    file = tmp_path / "journal.4"
    if size is None:
        file.unlink()
    else:
        os.truncate(file, size)
    with pytest.raises(DamagedStore, match=r"journal\.4 (is missing|has \d+ bytes)"):
        replayed(tmp_path)


def test_file_that_could_not_be_made_longer_is_intact(journal: Journal, tmp_path: Path) -> None:
    """A full disk takes a part of a block, and the record is never begun."""
    append(journal, write_of(1))
    with (tmp_path / "journal.0").open("ab") as file:
        file.write(bytes(1000))
    assert replayed(tmp_path) == [1]


@pytest.mark.parametrize("size", [SEGMENT, 20 * BLOCK_BYTES])
def test_file_that_lost_what_it_had_beyond_its_usual_size_is_damage(
    journal: Journal, tmp_path: Path, size: int
) -> None:
    """The place of a large record was durable before the record was begun: it is not torn."""
    append(journal, write_of(1, 30))
    os.truncate(tmp_path / "journal.0", size)
    with pytest.raises(DamagedStore, match="record 1"):
        replayed(tmp_path)


def test_sectors_keep_valid_stamps_for_years(tmp_path: Path) -> None:
    """The end of a file may not be reached while the low half of the sequence runs through many times."""
    journal = opened(tmp_path, is_new=True)
    journal.begin(0)
    append(journal, write_of(1))
    journal.begin(40 << 32)
    append(journal, write_of(2))
    journal.close()
    assert replayed(tmp_path, 40 << 32) == [(40 << 32) + 1]


def test_sequence_may_leap(tmp_path: Path) -> None:
    """A new store goes on above what others remember of an earlier one, whose clock may have been years ahead."""
    journal = opened(tmp_path, is_new=True)
    journal.begin(1 << 60)
    append(journal, write_of(1, 30))
    journal.close()
    assert replayed(tmp_path, 1 << 60) == [(1 << 60) + 1]


def test_creation_that_was_interrupted_is_done_again(tmp_path: Path) -> None:
    """Files that are shorter than usual are filled up, with zeros that are on the disk."""
    (tmp_path / "journal.0").write_bytes(bytes(5000))
    journal = opened(tmp_path, is_new=True, sync=True)
    journal.begin(0)
    sizes = [(tmp_path / f"journal.{n}").stat() for n in range(SEGMENTS)]
    assert {size.st_size for size in sizes} == {SEGMENT}
    assert all(size.st_blocks * 512 >= SEGMENT for size in sizes)
    journal.close()


@pytest.mark.each_choice
@pytest.mark.parametrize(
    "sizes", [(5 * BUFFER_BYTES // 2,), (BUFFER_BYTES - 5000, 9000, 3, 70_000, BUFFER_BYTES)]
)
@pytest.mark.parametrize("sync", [True, False])
def test_a_record_larger_than_the_buffer_is_written_completely(
    tmp_path: Path, sizes: tuple[int, ...], sync: bool
) -> None:
    """Its rows lie across the ends of several writes; the next record is found behind it."""
    journal = opened(tmp_path, is_new=True, sync=sync)
    journal.begin(0)
    rows = [entry(number, random.Random(number).randbytes(size)) for number, size in enumerate(sizes, 1)]
    places = append(journal, GroupWrite(1, entries=rows))[0].entries
    read = [
        schema.decode_entry(1, location.index, list(schema.split(journal.read(location))))
        for location in places
    ]
    assert read == rows
    append(journal, write_of(9))
    journal.close()
    assert replayed(tmp_path) == [1, 2]


def test_a_record_that_the_disk_takes_in_parts_is_written_completely(
    journal: Journal, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """What was left out is written next; nothing is durable before the end."""
    begin, ends = AsyncWrite.begin, []

    def part(disk: AsyncWrite, fd: int, memory: AlignedBuffer, *place: int) -> None:
        start, end, offset = place
        ends.append(min(end, start + BLOCK_BYTES))
        begin(disk, fd, memory, start, ends[-1], offset)

    monkeypatch.setattr(AsyncWrite, "begin", part)
    rows = [entry(1, random.Random(1).randbytes(3 * DATA_BYTES - 100))]
    location = append(journal, GroupWrite(1, entries=rows))[0].entries[0]
    assert ends == [BLOCK_BYTES, 2 * BLOCK_BYTES, 3 * BLOCK_BYTES]
    assert schema.decode_entry(1, 1, list(schema.split(journal.read(location)))) == rows[0]
    assert replayed(tmp_path) == [1]


def test_a_file_system_without_direct_io_is_written_through_its_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Still with a flush for each append."""
    flags: list[int] = []
    real = os.open

    def refuse(path: Path, expected: int, mode: int = 0o777) -> int:
        if expected & os.O_DIRECT:
            raise OSError(errno.EINVAL, "Invalid argument")
        flags.append(expected)
        return real(path, expected, mode)

    monkeypatch.setattr(os, "open", refuse)
    journal = opened(tmp_path, is_new=True, sync=True)
    journal.begin(0)
    append(journal, write_of(1))
    journal.close()
    assert all(expected & os.O_DSYNC for expected in flags if expected & os.O_RDWR)
    assert replayed(tmp_path) == [1]
