"""How a record lies in the blocks of the journal, and which record wrote each sector of them (ADR 26).

If a disk loses power while it writes, old and new sectors stand side by side. The store must not mistake this for
damage. So each sector ends with a stamp: the number of the record that wrote it. A block of 4096 bytes has eight
sectors:

    4032 bytes   of the record; in the first seven sectors, a stamp replaces the last 8 bytes
    56 bytes     of the record: the 7 times 8 bytes that the stamps replaced
    8 bytes      the stamp of the last sector

A stamp has 64 bits, in the machine's own byte order, like the numbers of LMDB. The lower half of the stamp is the lower
half of the record's sequence. The upper half is a checksum of the full sequence. This checksum also encodes whether the
sector is the first one of the record, the last one, or one between them.

If a record leaves room, the 4032 bytes of its last block end with a seal: 64 bits of XXH3 over all its blocks, with
zeros in the seal's place. Only a correction needs it (bit_flips.py), so a record is intact without one.
"""

import errno
import os
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby
from struct import Struct
from typing import NamedTuple

from xxhash import xxh3_64_intdigest

from node.storage.checksum import Buffer, checksum

BLOCK_BYTES = 4096
SECTOR_BYTES = 512
DATA_BYTES = 4032
"""Bytes of a record in one block."""
SEALED_BYTES_MAX = 256 << 10
"""A larger record has no seal, so that a busy node does not hash all its bytes twice."""

_TAIL_BYTES = BLOCK_BYTES - DATA_BYTES
_BLOCKS_PER_READ_MAX = 512  # in one call: IOV_MAX of Linux is 1024
_SECTORS = BLOCK_BYTES // SECTOR_BYTES
_WORDS_PER_SECTOR = SECTOR_BYTES // 8  # in a sector
_DISPLACED_WORD_SLICES = [
    (
        slice(DATA_BYTES // 8 + sector, None, BLOCK_BYTES // 8),
        slice((sector + 1) * _WORDS_PER_SECTOR - 1, None, BLOCK_BYTES // 8),
    )
    for sector in range(_SECTORS - 1)
]
"""Where the words go that stamps replace, and where they are."""
_WORD = Struct("=Q")
_SEAL = slice(-_TAIL_BYTES - _WORD.size, -_TAIL_BYTES)
_SEQUENCE_MODULUS = 1 << 32
_FIRST, _INNER, _LAST = 0x55555555, 0, 0xAAAAAAAA  # far apart, so that no flipped bit makes one from another
_SECTOR_POSITIONS = (_FIRST, _INNER, _LAST)
_SEQUENCE_WRAPS_MAX = 1024
"""A sector keeps its stamp until a record reaches it again. Meanwhile the lower half of the sequence may have begun
again at 0 this many times. At 10,000 records a second that takes 14 years."""


BLANK_SEQUENCE = 0
"""The sequence in the stamps of sectors that no record has written yet."""


_SectorRun = tuple[int, int, int]
"""Neighbouring sectors with the same stamp: their place in the record (`_SECTOR_POSITIONS`), the first
sector, how many.
"""


class WrittenRecord(NamedTuple):
    """The part of a segment that one record has written.

    Args:
        offset: of the first sector that the record wrote, in bytes of the file.
        is_complete: no sector of the record is missing. If one is missing, the write did not end.
        is_cut_off: the record would go on after the end of the file.
    """

    sequence: int
    offset: int
    is_complete: bool
    is_cut_off: bool


def file_bytes(length: int) -> int:
    """How many bytes a record of this length takes on the disk, in whole blocks."""
    return -(-length // DATA_BYTES) * BLOCK_BYTES


def file_offset(offset: int) -> int:
    """Where the file has a byte of what `read` returns."""
    block, at = divmod(offset, DATA_BYTES)
    sector, within = divmod(at, SECTOR_BYTES)
    if within >= SECTOR_BYTES - _WORD.size:
        at = DATA_BYTES + sector * _WORD.size + within % _WORD.size
    return block * BLOCK_BYTES + at


def slice_parts(parts: Iterable[Buffer], start: int, size: int) -> list[memoryview]:
    """Views of what a record of these parts has in `size` bytes of its blocks, from their byte `start` on."""
    low, high = start // BLOCK_BYTES * DATA_BYTES, (start + size) // BLOCK_BYTES * DATA_BYTES
    views = []
    for part in parts:
        if low < len(part) and high > 0:
            views.append(memoryview(part)[max(low, 0) : high])
        low, high = low - len(part), high - len(part)
    return views


def fill_reference(  # noqa: PLR0917 - keywords would cost the compiled one time
    blocks: memoryview, parts: Sequence[Buffer], seed: bytes, sequence: int, is_first: bool, is_last: bool
) -> None:
    """Put the parts of a record into blocks, one behind the other and then zeros, and stamp all their sectors.

    `is_first`, `is_last`: the record has no more blocks before these, or behind them.
    """
    stamp = sequence % _SEQUENCE_MODULUS | _stamp_checksum(seed, sequence) << 32
    places = _FIRST if is_first else _INNER, _INNER, _LAST if is_last else _INNER
    first, inner, last = (stamp ^ place << 32 for place in places)
    rest = bytes(len(blocks) // BLOCK_BYTES * DATA_BYTES - sum(map(len, parts)))
    _copy_into_blocks((*parts, rest), blocks)
    words = blocks.cast("Q")
    for saved, covered in _DISPLACED_WORD_SLICES:
        words[saved] = words[covered]
    words[_WORDS_PER_SECTOR - 1 :: _WORDS_PER_SECTOR] = memoryview(
        _WORD.pack(inner) * (len(words) // _WORDS_PER_SECTOR)
    ).cast("Q")
    words[_WORDS_PER_SECTOR - 1], words[-1] = first, last
    if is_first and is_last and len(rest) >= _WORD.size and len(blocks) <= SEALED_BYTES_MAX:
        blocks[_SEAL] = _WORD.pack(xxh3_64_intdigest(blocks))


try:
    from node.storage.journal._blocks import fill_stamped

    fill = fill_stamped
except ImportError:  # installed without a compiler
    fill = fill_reference


def has_like_stamp(stamped: bytes, at: int, stamp: bytearray) -> bool:
    """Whether another sector of the block names the same record as a stamp that would stand at this offset."""
    block = at - at % BLOCK_BYTES
    places = range(block + SECTOR_BYTES - _WORD.size, block + BLOCK_BYTES, SECTOR_BYTES)
    others = {_WORD.unpack_from(stamped, place)[0] % _SEQUENCE_MODULUS for place in places if place != at}
    return _WORD.unpack(stamp)[0] % _SEQUENCE_MODULUS in others


def matches_seal(stamped: bytearray) -> bool:
    """Whether the blocks of a record have a seal, and are as they were written."""
    unsealed = stamped.copy()
    unsealed[_SEAL] = bytes(_WORD.size)
    return stamped[_SEAL] == _WORD.pack(xxh3_64_intdigest(unsealed))


def _stamp_checksum(seed: bytes, sequence: int) -> int:
    return checksum(seed, _WORD.pack(sequence))


def _copy_into_blocks(parts: Iterable[Buffer], blocks: memoryview) -> None:
    at, end = 0, DATA_BYTES  # where the next byte goes, and where the data of its block ends
    for part in parts:
        length = len(part)
        if length <= end - at:
            blocks[at : at + length] = part
            at += length
            continue
        source, start = memoryview(part), 0
        while length - start > end - at:
            stop = start + end - at
            blocks[at:end] = source[start:stop]
            start = stop
            at, end = end + _TAIL_BYTES, end + BLOCK_BYTES
        blocks[at : at + length - start] = source[start:]
        at += length - start


def read(fd: int, first: int, count: int) -> memoryview:
    """Read what `fill` has put into `count` blocks of a file, from block `first` on. Behind the file are zeros."""
    data, tails = bytearray(count * DATA_BYTES), bytearray(count * _TAIL_BYTES)
    views = memoryview(data), memoryview(tails)
    # The kernel itself puts the two parts of each block into two buffers.
    for start in range(0, count, _BLOCKS_PER_READ_MAX):
        parts = [
            view[block * size : block * size + size]
            for block in range(start, min(count, start + _BLOCKS_PER_READ_MAX))
            for view, size in zip(views, (DATA_BYTES, _TAIL_BYTES), strict=True)
        ]
        offset = (first + start) * BLOCK_BYTES
        if (done := os.preadv(fd, parts, offset)) < len(parts) // 2 * BLOCK_BYTES:
            check_end(fd, offset + done)
    words, covered = (view.cast("Q") for view in views)
    for sector in range(_SECTORS - 1):
        words[sector * _WORDS_PER_SECTOR + _WORDS_PER_SECTOR - 1 :: DATA_BYTES // 8] = covered[
            sector :: _TAIL_BYTES // 8
        ]
    return views[0]


def strip_stamps(stamped: bytes) -> bytes:
    """Like `read`, for blocks in memory."""
    view = memoryview(bytearray(stamped))
    words = view.cast("Q")
    for saved, covered in _DISPLACED_WORD_SLICES:
        words[covered] = words[saved]
    return b"".join([view[at : at + DATA_BYTES] for at in range(0, len(view), BLOCK_BYTES)])


def check_end(fd: int, offset: int) -> None:
    """Raise OSError unless a short read has stopped at the end of its file. It also stops before a bad block."""
    if offset < os.fstat(fd).st_size:
        raise OSError(errno.EIO, os.strerror(errno.EIO))


class Stamps:
    """Reads the stamps of one data directory. Each has its own `seed`, so the stamps of others are invalid here."""

    def __init__(self, seed: bytes) -> None:
        self._seed = seed
        # The sequence that was read last, and its checksum.
        self._last_decoded = BLANK_SEQUENCE, _stamp_checksum(seed, BLANK_SEQUENCE)

    def written(
        self, pieces: Iterable[Buffer], above: int, *, is_lenient: bool = False
    ) -> list[WrittenRecord]:
        """What records with a sequence above `above` have written into these pieces of whole blocks, in their order.

        With `is_lenient`, sectors may lack their stamps where they cannot hide a record: within one record, and behind
        a sector that is blank or flushed. A segment is written from its beginning, and flushed as a whole.

        Raises:
            ValueError: a sector has no valid stamp, so no record of this directory wrote it.
        """
        runs: dict[int, list[_SectorRun]] = {}  # by sequence
        at = valid_end = 0
        previous: int | None = None  # the sequence of the last valid stamp
        stamps = (
            memoryview(piece).cast("Q")[_WORDS_PER_SECTOR - 1 :: _WORDS_PER_SECTOR].tolist()
            for piece in pieces
        )
        for stamp, equal in groupby(chain.from_iterable(stamps)):
            start, at = at, at + len(list(equal))
            sequence, place = self._read(stamp, above)
            if place is None:
                if not is_lenient or previous is None:
                    break
                if previous <= above:
                    valid_end = at
                continue
            if start > valid_end:
                if sequence != previous:
                    break
                runs[sequence].append((_INNER, valid_end, start - valid_end))
            if sequence > above:
                runs.setdefault(sequence, []).append((place, start, at - start))
            previous, valid_end = sequence, at
        if valid_end < at:
            raise ValueError(f"the sector at byte {valid_end * SECTOR_BYTES} bears no valid stamp")
        return [_record_from_runs(sequence, own_runs, at) for sequence, own_runs in runs.items()]

    def invalid(self, stamped: bytes, above: int) -> Iterator[tuple[int, bytes]]:
        """The offset and the bytes of each stamp that is not valid."""
        last = b""
        for at in range(SECTOR_BYTES - _WORD.size, len(stamped), SECTOR_BYTES):
            if (stamp := stamped[at : at + _WORD.size]) == last or self.is_valid(stamp, above):
                last = stamp
            else:
                yield at, stamp

    def is_valid(self, stamp: Buffer, above: int) -> bool:
        return self._read(_WORD.unpack(stamp)[0], above)[1] is not None

    def _read(self, stamp: int, above: int) -> tuple[int, int | None]:
        """The sequence in a stamp, and its sector's place in the record (`_SECTOR_POSITIONS`).

        None: the stamp is not valid.
        """
        low, check = stamp % _SEQUENCE_MODULUS, stamp >> 32
        sequence, expected = self._last_decoded
        if sequence % _SEQUENCE_MODULUS == low and check ^ expected in _SECTOR_POSITIONS:
            return sequence, check ^ expected
        newest = above + _SEQUENCE_MODULUS // 2
        newest -= (newest - low) % _SEQUENCE_MODULUS
        blank = (BLANK_SEQUENCE,) if low == BLANK_SEQUENCE else ()
        for sequence in chain(
            blank, range(newest, max(0, newest - _SEQUENCE_WRAPS_MAX * _SEQUENCE_MODULUS), -_SEQUENCE_MODULUS)
        ):
            expected = _stamp_checksum(self._seed, sequence)
            if check ^ expected in _SECTOR_POSITIONS:
                self._last_decoded = sequence, expected
                return sequence, check ^ expected
        return 0, None


def _record_from_runs(sequence: int, runs: list[_SectorRun], end: int) -> WrittenRecord:
    """`end` is how many sectors the file has."""
    places = [place for place, _ in groupby(place for place, _, _ in runs)]
    first, (place, at, count) = runs[0][1], runs[-1]
    has_no_gap = at + count - first == sum(count for _, _, count in runs)
    is_cut_off = at + count == end and place != _LAST
    return WrittenRecord(
        sequence, first * SECTOR_BYTES, has_no_gap and places == [*_SECTOR_POSITIONS], is_cut_off
    )
