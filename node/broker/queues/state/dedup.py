"""Deduplication: a queue remembers the last x-dedup-ids. So it stores a message once that is published twice.

A queue knows an id until `IDS_MAX` newer ones have come, and some ids a little longer: it evicts them chunk by chunk.
It keeps only a digest of each id, without an object of its own (ADR 82).
"""

import struct
from collections.abc import Iterable, Iterator, Sequence
from hashlib import blake2s
from typing import Final

IDS_MAX = 8192
CHUNK_SHIFT: Final = 8
"""A row holds 2 ** CHUNK_SHIFT ids."""
DIGEST_BYTES: Final = 12
"""A new id matches one of a full window with a chance of 1 in 10 ** 25."""

_CHUNK_IDS: Final = 1 << CHUNK_SHIFT
_DIGEST: Final = struct.Struct(f"{DIGEST_BYTES}s")
_PACKED: Final = b"\0"
"""Begins a row of digests. A row of whole ids begins with the length of the first, which is never 0."""
_BUCKET_IDS_MAX: Final = 48
"""On average. Each lookup searches one bucket, and each change copies it."""
_BUCKETS_MAX: Final = 256
"""One byte of a digest chooses its bucket."""
_OBJECT_BYTES: Final = 64
"""What a bucket or a chunk takes beside its content."""


def digests_of(ids: Iterable[bytes]) -> list[bytes]:
    """Empty stands for a message without an id, here too. The digests are stored, so the function cannot change."""
    return [each and blake2s(each).digest()[:DIGEST_BYTES] for each in ids]


class DedupWindow:
    """The ids that a queue remembers. The position of an id says how many ids came before it.

    A bucket is the digests that begin alike, joined in the order of their arrival. `_firsts` has the first byte of each
    digest in that order, and so tells whose turn it is to give up its oldest.

    Before `Behaviour.RELEASE_1_1` the rows have the whole ids, so such a window keeps its rows too, until `pack`.

    Attributes:
        head: the position of the oldest id, always the first of a chunk.
        saved_low, saved_high: the chunks [saved_low, saved_high) are in the store.
        saved_tail: the position after the last id that is saved. -1: no saved chunk is true any more.
    """

    __slots__ = (
        "_buckets",
        "_firsts",
        "_mask",
        "_room",
        "_whole",
        "head",
        "saved_high",
        "saved_low",
        "saved_tail",
    )

    def __init__(self) -> None:
        self.saved_low = self.saved_high = self.saved_tail = 0
        self._begin()

    def _begin(self) -> None:
        self.head = 0
        self._buckets, self._mask = [b""], 0
        self._room = _BUCKET_IDS_MAX  # after so many more ids, it evicts some or needs more buckets
        self._firsts = bytearray()
        self._whole: list[bytearray] = []

    def __len__(self) -> int:
        return len(self._firsts)

    @property
    def end_position(self) -> int:
        """The position after the last id."""
        return self.head + len(self._firsts)

    @property
    def size_bytes(self) -> int:
        """The memory that its ids take."""
        if not self._firsts:
            return 0
        objects_bytes = _OBJECT_BYTES * (len(self._buckets) + len(self._whole))
        arrays_bytes = sum([each.__alloc__() for each in (self._firsts, *self._whole)])
        return DIGEST_BYTES * len(self._firsts) + objects_bytes + arrays_bytes

    def are_new(self, digests: list[bytes]) -> list[bool]:
        """For each: whether it is neither in the window nor earlier in the list. An empty one is always new."""
        buckets, mask = self._buckets, self._mask
        are_new = [not each or buckets[each[0] & mask].find(each) < 0 for each in digests]
        if digests[1:] and len(set(digests)) < len(digests):
            first_at = {each: at for at, each in reversed(list(enumerate(digests)))}
            return [are_new[at] and (not each or first_at[each] == at) for at, each in enumerate(digests)]
        return are_new

    def add(self, digests: list[bytes], whole_ids: Sequence[bytes] = (), *, are_new: bool = False) -> None:
        """Remember those that are neither empty nor known. A group at an old version gives their `whole_ids` too."""
        assert self is not NO_IDS
        buckets, firsts = self._buckets, self._firsts
        keeps_whole = whole_ids and (self._whole or not firsts)
        for at, digest in enumerate(digests):
            if digest and (are_new or buckets[digest[0] & self._mask].find(digest) < 0):
                if keeps_whole:
                    self._keep_whole(whole_ids[at])
                buckets[digest[0] & self._mask] += digest
                firsts.append(digest[0])
                self._room -= 1
                if not self._room:
                    self._make_room()

    def _keep_whole(self, dedup_id: bytes) -> None:
        if not len(self._firsts) % _CHUNK_IDS:
            self._whole.append(bytearray())
        self._whole[-1] += bytes((len(dedup_id),)) + dedup_id

    def _make_room(self) -> None:
        buckets, mask, count_max = self._buckets, self._mask, IDS_MAX + _CHUNK_IDS
        if len(self._firsts) >= count_max:
            for first in self._firsts[:_CHUNK_IDS]:
                buckets[first & mask] = buckets[first & mask][DIGEST_BYTES:]
            del self._firsts[:_CHUNK_IDS], self._whole[:1]
            self.head += _CHUNK_IDS
        else:
            joined = b"".join(buckets)
            buckets[:] = [b""] * (4 * len(buckets))
            mask = self._mask = len(buckets) - 1
            for (digest,) in _DIGEST.iter_unpack(joined):
                buckets[digest[0] & mask] += digest
        if len(buckets) < _BUCKETS_MAX:
            count_max = min(count_max, len(buckets) * _BUCKET_IDS_MAX)
        self._room = count_max - len(self._firsts)

    def pack(self) -> bool:
        """Keep only the digests from now on. Returns whether that changes the rows."""
        if not self._whole:
            return False
        self._whole, self.saved_tail = [], -1
        return True

    def clear(self) -> int:
        """Forget all ids, and return their number."""
        count = len(self._firsts)
        if count:
            self._begin()
            self.saved_tail = -1
        return count

    def chunk_range(self) -> tuple[int, int]:
        """Return the numbers of the first chunk and of the one after the last."""
        if not self._firsts:
            return 0, 0
        return self.head >> CHUNK_SHIFT, ((self.end_position - 1) >> CHUNK_SHIFT) + 1

    def chunks(self, start: int = 0) -> Iterator[tuple[int, bytes]]:
        """The number and the row of each chunk from the number `start` on, the newest first."""
        low, high = self.chunk_range()
        buckets, mask = self._buckets, self._mask
        ends = list(map(len, buckets))
        for number in reversed(range(max(start, low), high)):
            if self._whole:
                yield number, bytes(self._whole[number - low])
                continue
            at, digests = (number - low) << CHUNK_SHIFT, []
            for first in reversed(self._firsts[at : at + _CHUNK_IDS]):
                begin = ends[first & mask] = ends[first & mask] - DIGEST_BYTES
                digests.append(buckets[first & mask][begin : begin + DIGEST_BYTES])
            yield number, _PACKED + b"".join(reversed(digests))

    def read_chunk(self, number: int, value: bytes) -> None:
        """Restore a chunk from its row. Chunks must come in the order of their numbers."""
        if not self._firsts:
            self.head = number << CHUNK_SHIFT
        if value.startswith(_PACKED):
            self.add([digest for (digest,) in _DIGEST.iter_unpack(value[len(_PACKED) :])], are_new=True)
        else:
            ids = _split_ids(value)
            self.add(digests_of(ids), ids, are_new=True)

    def mark_saved(self) -> None:
        """Record that the store has all chunks."""
        self.saved_low, self.saved_high = self.chunk_range()
        self.saved_tail = self.end_position


NO_IDS: Final = DedupWindow()
"""Shared by the queues that have never had an id; see `Queue.own_dedup_window`."""


def _split_ids(value: bytes) -> list[bytes]:
    """Split a chunk into ids. Each follows its length, in one byte."""
    ids = []
    at = 0
    while at < len(value):
        end = at + 1 + value[at]
        ids.append(value[at + 1 : end])
        at = end
    return ids
