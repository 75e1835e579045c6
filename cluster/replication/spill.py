"""The entries of a transient group that have left memory for the node's disk.

They end with the process, so they need no flush, no replica and no format that lasts. The oldest entries go first, in
segments. A segment is one extent of the spill file: a head for each entry, and then the data of all. Memory keeps nine
bytes for each entry. A segment is freed with its last entry, and one that stays mostly dead is written anew.
"""

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import accumulate, compress
from operator import attrgetter
from typing import Final, Protocol

from xxhash import xxh3_64_intdigest

from cluster.interfaces import LostEntry
from cluster.types import BATCH, Entry

PAGE_BYTES: Final = 4096
"""An extent takes whole pages of the disk."""
SEGMENT_BYTES_MAX: Final = 2 << 20
"""Of the data in a segment. A larger entry has one of its own."""
INDEX_SPAN_MAX: Final = 1 << 32
"""The indexes of a segment lie closer together than this."""

_HEAD: Final = struct.Struct("=QQ")  # the time of an entry, and the checksum of that and of its data
_GOLDEN_RATIO: Final = (
    1.618034  # its multiples vary the gaps of a sample, so that no pattern of entries fits them
)
_first_index_of: Final = attrgetter("first_index")


class SpillFile(Protocol):
    """Keeps bytes on the disk until they are freed or the process ends. No call waits for the disk.

    After each write, and after each read that has raised `ReadPending`, the shell calls `Core.prefetched`.
    """

    @property
    def unwritten_bytes(self) -> int:
        """What is still in memory. It can be read and freed like the rest."""

    @property
    def error(self) -> str:
        """Why the last write has failed. It is repeated until it succeeds, and then this is empty again."""

    def write(self, parts: Sequence[bytes]) -> int:
        """Returns the number of the new extent, which has the parts one after the other."""

    def read(self, extent: int, start: int, end: int) -> bytes:
        """Read within one part. The result may be damaged or short. Raises ReadPending."""

    def free(self, extent: int) -> None:
        """Give the space of an extent back."""


def in_pages(size_bytes: int) -> int:
    """The bytes that an extent of this size takes on the disk."""
    return -(-size_bytes // PAGE_BYTES) * PAGE_BYTES


@dataclass(slots=True, eq=False)
class _Segment:
    """Entry `k` has the index `first_index + steps[k]`, and its data lie from `bounds[k]` to `bounds[k + 1]`."""

    extent: int
    first_index: int
    steps: array[int]
    bounds: array[int]
    is_live: bytearray
    live_bytes: int

    def position_of(self, index: int) -> int:
        """-1: it has no such entry, or that is dead."""
        at = bisect_left(self.steps, index - self.first_index)
        is_found = at < len(self.steps) and self.steps[at] == index - self.first_index
        return at if is_found and self.is_live[at] else -1


class SpilledEntries:
    """Invariant: the indexes ascend within each segment, and from one segment to the next.

    Attributes:
        size_bytes: of all segments, in whole pages, with their dead entries and with what is not written yet.
        last_index: the highest that was ever added.
        failed_reads: how often the disk has not returned what was written.
    """

    def __init__(self, file: SpillFile) -> None:
        self.file = file
        self.size_bytes = self.last_index = self.failed_reads = 0
        self._segments: list[_Segment] = []
        self._sparse: dict[_Segment, bool] = {}  # those that are mostly dead: whether `age` has seen them so

    def add(self, entries: Sequence[Entry]) -> None:
        """Make a segment of entries that ascend from above `last_index`."""
        assert self.last_index < entries[0].index > entries[-1].index - INDEX_SPAN_MAX
        self.last_index = entries[-1].index
        heads, data = [_head_of(each) for each in entries], [each.data for each in entries]
        self._segments.append(self._write([each.index for each in entries], heads, data))

    def _write(self, indexes: list[int], heads: list[bytes], data: list[bytes]) -> _Segment:
        bounds = array("I", accumulate(map(len, data), initial=_HEAD.size * len(heads)))
        self.size_bytes += in_pages(bounds[-1])
        extent = self.file.write((b"".join(heads), b"".join(data)))
        steps = array("I", [index - indexes[0] for index in indexes])
        return _Segment(extent, indexes[0], steps, bounds[:], bytearray(b"\1" * len(steps)), bounds[-1])

    def read(self, index: int) -> Entry:
        """Raises KeyError if the entry is not here, ReadPending, and LostEntry if the disk does not return it."""
        segment, at = self._find(index)
        if segment is None:
            raise KeyError(index)
        head = self.file.read(segment.extent, at * _HEAD.size, (at + 1) * _HEAD.size)
        data = self.file.read(segment.extent, segment.bounds[at], segment.bounds[at + 1])
        if len(head) == _HEAD.size:
            ts, checksum = _HEAD.unpack(head)
            if checksum == xxh3_64_intdigest(data, ts ^ index):
                return Entry(index, 0, BATCH, ts, data)
        self.failed_reads += 1
        raise LostEntry(index)

    def drop(self, index: int) -> None:
        """Forget an entry, if it is here."""
        segment, at = self._find(index)
        if segment is None:
            return
        segment.is_live[at] = False
        segment.live_bytes -= _HEAD.size + segment.bounds[at + 1] - segment.bounds[at]
        if not segment.live_bytes:
            del self._segments[self._place_of(index)]
            self._free(segment)
        elif 2 * in_pages(segment.live_bytes) <= in_pages(segment.bounds[-1]):
            self._sparse[segment] = False

    def _place_of(self, index: int) -> int:
        return bisect_right(self._segments, index, key=_first_index_of) - 1

    def _find(self, index: int) -> tuple[_Segment | None, int]:
        place = self._place_of(index)
        at = self._segments[place].position_of(index) if place >= 0 else -1
        return (self._segments[place] if at >= 0 else None), at

    def _free(self, segment: _Segment) -> None:
        self.size_bytes -= in_pages(segment.bounds[-1])
        self._sparse.pop(segment, None)
        self.file.free(segment.extent)

    @property
    def has_sparse_segments(self) -> bool:
        return bool(self._sparse)

    def age(self) -> list[int]:
        """Returns an index for `rewrite` of each mostly dead segment that has lost nothing since the last call.

        The others are being consumed, and will soon be freed without a copy.
        """
        resting = [segment.first_index for segment, is_resting in self._sparse.items() if is_resting]
        self._sparse = dict.fromkeys(self._sparse, True)
        return resting

    def segment_of(self, index: int) -> int:
        """A key that the entries of one segment share, and which `rewrite` takes. 0: there is none."""
        return self._segments[place].first_index if (place := self._place_of(index)) >= 0 else 0

    def rewrite(self, key: int, replacements: Mapping[int, Entry]) -> None:
        """Write a segment anew, without its dead entries and with other data for some. Raises ReadPending."""
        place = self._place_of(key)
        if place < 0 or (old := self._segments[place]).first_index != key:
            return
        bounds, start = old.bounds, old.bounds[0]
        old_heads = self.file.read(old.extent, 0, start)
        old_data = self.file.read(old.extent, start, bounds[-1])
        if len(old_heads) + len(old_data) < bounds[-1]:  # its readers may have more luck with single entries
            self._sparse.pop(old, None)
            return
        indexes, heads, data = list[int](), list[bytes](), list[bytes]()
        for at in compress(range(len(old.steps)), old.is_live):
            indexes.append(key + old.steps[at])
            if (entry := replacements.get(indexes[-1])) is not None:
                heads.append(_head_of(entry))
                data.append(entry.data)
            else:
                heads.append(old_heads[at * _HEAD.size : (at + 1) * _HEAD.size])
                data.append(old_data[bounds[at] - start : bounds[at + 1] - start])
        self._segments[place] = self._write(indexes, heads, data)
        self._free(old)

    def samples(self, count: int) -> Iterator[list[int]]:
        """The entries at about so many places, which are spread evenly over the disk space, segment by segment.

        Indexes ascend, and a large entry comes several times. Entries may be added and dropped meanwhile.
        """
        gap_bytes = max(self.size_bytes / count, 1)
        place, number = gap_bytes / 2, 0
        for segment in list(self._segments):
            size_bytes, indexes = in_pages(segment.bounds[-1]), list[int]()
            if place < size_bytes and segment.live_bytes:
                live = list(compress(range(len(segment.steps)), segment.is_live))
                ends = list(accumulate([segment.bounds[at + 1] - segment.bounds[at] for at in live]))
                while place < size_bytes:
                    # The dead bytes of a segment count for the entries that keep it.
                    at = live[bisect_left(ends, ends[-1] * place / size_bytes)]
                    indexes.append(segment.first_index + segment.steps[at])
                    number += 1
                    place += gap_bytes * (0.5 + number * _GOLDEN_RATIO % 1)
            place = max(place - size_bytes, 0)
            yield indexes


def _head_of(entry: Entry) -> bytes:
    return _HEAD.pack(entry.ts, xxh3_64_intdigest(entry.data, entry.ts ^ entry.index))
