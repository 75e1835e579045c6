"""Reads single messages from the disk without the rest of their entries.

A fair queue takes its messages from more entries at once than any cache holds, and the store has only one checksum for
each entry. So an entry that is read again and again gets a block index: the places and checksums of its blocks of
messages, taken from data that the store has verified. From then on, a message costs one block.

A block fails its checksum if the entry is damaged, gone, or replaced by a hollow one. The block index is then dropped,
and the caller reads the whole entry, which tells these cases apart.
"""

import struct
from array import array
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from xxhash import xxh3_64_intdigest

from cluster.interfaces import LogStore
from cluster.replication.origin import BATCH_HEADER
from cluster.types import Entry
from node.broker.effects import Slice
from node.broker.queues.commands.due_time import due_ms
from node.broker.queues.commands.hollow import stored_commands
from node.broker.queues.commands.publishing import (
    KIND_ENQUEUE_WITH,
    enqueue_layout,
    has_options,
    is_dead_letter,
)
from node.message import codec

BLOCK_BYTES = 4096
ENTRY_BYTES_MIN = 4 * BLOCK_BYTES
ENTRY_BYTES_MAX: Final = 4 << 20
READS_BEFORE_INDEXING = 3
"""A block index takes about as long to make as so many reads of its entry."""
SLICE_MESSAGES_MAX: Final = 16
"""A larger slice is worth the read of its entry."""
COUNTED_ENTRIES_MAX: Final = 16_384
"""The reads of so many entries are counted."""
BYTES_MAX = 16 << 20
"""Of all indexes. None is evicted for a new one: in a cycle through more entries, each would go before its use."""
OVERHEAD_BYTES: Final = 500
DATA_BYTES_MAX = 16 << 20
"""The newest block indexes keep the data of their entries."""
SWEEP_MS: Final = 5_000
"""A block index goes if it was not used between two sweeps."""
PREFETCHED_MAX: Final = 1_024

_BLOCK: Final = struct.Struct("IIIQq?")  # messages, start, end, checksum, when due, whether dead letters
_Key = tuple[int, int]
_BlockIndex = tuple["array[int]", bytes]
"""For each block: the place of its first message, as `command_offset << 32 | record`, and a `_BLOCK`."""


class BlockIndexes:
    """Shared by the consumers and the relay of a node. Test `by_entry` to save the call of `find`."""

    def __init__(self, store: LogStore) -> None:
        self._store = store
        self._budget_bytes = BYTES_MAX + DATA_BYTES_MAX
        self._swept_ms = 0
        self.clear()

    def clear(self) -> None:
        self.by_entry: dict[_Key, _BlockIndex] = {}
        self.reads: dict[_Key, int] = {}
        self._cached_entry_data: dict[_Key, bytes] = {}
        self._recently_used: dict[_Key, None] = {}
        self.index_bytes = self.data_bytes = 0

    def tick(self, now_ms: int, budget_bytes: int) -> None:
        """Call this while there are indexes or `reads`. `budget_bytes` bounds it further while memory is short."""
        self._budget_bytes = budget_bytes
        self._evict_data()
        if now_ms - self._swept_ms >= SWEEP_MS:
            for key in [key for key in self.by_entry if key not in self._recently_used]:
                self._drop(key)
            self._swept_ms, self._recently_used, self.reads = now_ms, {}, {}

    def find(self, group: int, index: int, place: int, count: int) -> tuple[bytes, int, bool] | None:
        """The records of `count` messages from a place on, when the first was due, and whether they are dead letters.

        None: read the whole entry. Raises ReadPending.
        """
        key = (group, index)
        if key not in self.by_entry or count > SLICE_MESSAGES_MAX:
            return None
        places, blocks = self.by_entry[key]
        at = bisect_right(places, place) - 1
        messages, start, end, checksum, due, are_dead_letters = _BLOCK.unpack_from(blocks, at * _BLOCK.size)
        passed = place - places[at]
        if not 0 <= passed < messages:
            return None
        self._recently_used[key] = None
        if key in self._cached_entry_data:
            data = self._cached_entry_data[key]
        else:
            data, start = self._store.unchecked_range(group, index, start, end), 0
            if xxh3_64_intdigest(data) != checksum:
                self._drop(key)
                return None
        start, left = codec.skip(data, start, passed), messages - passed
        if count <= left:
            return data[start : codec.skip(data, start, count)], due, are_dead_letters
        rest = self.find(group, index, place + left, count - left)
        return rest and (data[start : codec.skip(data, start, left)] + rest[0], due, are_dead_letters)

    def count_read(self, group: int, entry: Entry, count: int) -> None:
        """An entry has come from the disk for `count` messages."""
        key, data = (group, entry.index), entry.data
        if (
            count > SLICE_MESSAGES_MAX
            or not ENTRY_BYTES_MIN <= len(data) <= ENTRY_BYTES_MAX
            or key in self.by_entry
        ):
            return
        reads = self.reads.pop(key, 0) + 1
        if reads < READS_BEFORE_INDEXING:
            if len(self.reads) < COUNTED_ENTRIES_MAX:
                self.reads[key] = reads
        elif (
            self.index_bytes < min(BYTES_MAX, self._budget_bytes // 2)
            and len(blocks := dict(_blocks(entry))) > 1
        ):
            block_index = self.by_entry[key] = (array("Q", list(blocks)), b"".join(blocks.values()))
            self._cached_entry_data[key], self._recently_used[key] = data, None
            self.index_bytes += _size_bytes(block_index)
            self.data_bytes += len(data)
            self._evict_data()

    def prefetch(self, group: int, slices: Iterable[Slice | tuple[int, ...]]) -> None:
        """Have a cold disk read the entries of scattered slices or spans together."""
        self._store.prefetch(group, (piece[0] for piece in islice(slices, PREFETCHED_MAX)))

    def _evict_data(self) -> None:
        while self.data_bytes > min(DATA_BYTES_MAX, self._budget_bytes // 2):
            self.data_bytes -= len(self._cached_entry_data.pop(next(iter(self._cached_entry_data))))

    def _drop(self, key: _Key) -> None:
        self.index_bytes -= _size_bytes(self.by_entry.pop(key))
        self.data_bytes -= len(self._cached_entry_data.pop(key, b""))


def _size_bytes(block_index: _BlockIndex) -> int:
    places, blocks = block_index
    return OVERHEAD_BYTES + places.itemsize * len(places) + len(blocks)


def _blocks(entry: Entry) -> Iterator[tuple[int, bytes]]:
    """Messages that may each have a time of their own are a block each."""
    for command_offset, first, position, command in stored_commands(entry.data, BATCH_HEADER.size):
        try:
            start, total = enqueue_layout(command, 0)
            has_columns = command[0] != KIND_ENQUEUE_WITH and has_options(command, 0)
            are_dead_letters = is_dead_letter(command, 0)
            step = 1 if has_columns else BLOCK_BYTES * total // len(command) or 1
            for record in range(0, total, step):
                count = min(step, total - record)
                end = codec.skip(command, start, count)
                checksum, due = xxh3_64_intdigest(command[start:end]), due_ms(command, 0, record, entry.ts)
                block = _BLOCK.pack(count, position + start, position + end, checksum, due, are_dead_letters)
                yield command_offset << 32 | first + record, block
                start = end
        except ValueError, struct.error:  # `apply` has ignored this command
            continue
