"""A FIFO cache of log entries, bounded in bytes. Invariant: no entry is evicted before the journal has its write.

One that bypasses the journal may go sooner, because the view of its log holds it until LMDB has it.

A message that is consumed soon after it was published is read from here, and never from the disk. Entries that
nobody will read leave early, so that a storm of logins or acks does not fill the cache. The others leave within a
minute, or what streams retain would make the memory of a quiet node grow for hours.
"""

from collections import deque
from collections.abc import Callable

from cluster.types import Entry
from node.sizes import Holder, SelfSizing, Sizes

ENTRY_OVERHEAD_BYTES = 460
"""What an entry costs beside its data: tuples, keys and places in the containers (measured, rounded up)."""
PRUNE_SCAN_MAX = 4096
"""New entries that one call of `prune_unneeded` looks at, and old ones."""
AGE_PRUNES_MAX = 10
"""A durable entry stays for so many calls of `prune_unneeded`, if it was needed.

The calls come once a second, and every five seconds on a deeply idle node.
"""

EntryKey = tuple[int, int]
_Place = tuple[int, EntryKey]  # with the number of its write


class EntryCache(SelfSizing):
    """Entries of all groups by (group, index). `bytes_max` counts data and overhead."""

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self._entries: dict[EntryKey, tuple[int, Entry]] = {}
        self._eviction_order: deque[_Place] = deque()
        self._kept_after_prune: deque[_Place] = deque()  # they come before `_eviction_order`
        self._durable_write_number = 0
        self._durable_at_prunes = deque([0], AGE_PRUNES_MAX)  # that number at each of the last calls

    def put(self, group: int, entry: Entry, write: int) -> None:
        """Keep an entry at least until `settle(write)`. The numbers of writes rise from call to call."""
        key = (group, entry.index)
        if key in self._entries:
            self.drop(*key)
        self._entries[key] = (write, entry)
        self._eviction_order.append((write, key))
        self.bytes += len(entry.data) + ENTRY_OVERHEAD_BYTES
        if self.bytes > self.bytes_max:
            self._evict(self.bytes_max)

    def put_durable(self, group: int, entry: Entry) -> None:
        """Keep an entry that was read from the disk. A cache takes either these or those of `put`."""
        self._durable_write_number += 1
        self.put(group, entry, self._durable_write_number)

    def get(self, group: int, index: int) -> Entry | None:
        cached = self._entries.get((group, index))
        return None if cached is None else cached[1]

    def drop(self, group: int, index: int) -> None:
        """Remove an entry that was overwritten or trimmed."""
        cached = self._entries.pop((group, index), None)
        if cached is not None:
            self.bytes -= len(cached[1].data)

    def drop_group(self, group: int) -> None:
        for key in [key for key in self._entries if key[0] == group]:
            self.drop(*key)

    def settle(self, write: int) -> None:
        """All writes up to this one are durable."""
        self._durable_write_number = write
        if self.bytes > self.bytes_max:
            self._evict(self.bytes_max)

    def prune_unneeded(self, is_needed: Callable[[int, int], bool]) -> None:
        """Drop the entries that were durable at the last call, unless they are needed, and all old ones."""
        order, kept = self._eviction_order, self._kept_after_prune
        expired, prunable = self._durable_at_prunes[0], self._durable_at_prunes[-1]
        self._durable_at_prunes.append(self._durable_write_number)
        for _ in range(PRUNE_SCAN_MAX):
            if not kept or kept[0][0] > expired:
                break
            self._release(*kept.popleft())
        for _ in range(PRUNE_SCAN_MAX):
            if not order or order[0][0] > prunable:
                break
            write, key = place = order.popleft()
            if key in self._entries and self._entries[key][0] == write and is_needed(*key):
                kept.append(place)
            else:
                self._release(write, key)

    def drop_durable(self) -> None:
        self._evict(0)

    def count_memory(self, sizes: Sizes) -> None:
        sizes.add(Holder.LOG, self.bytes)

    def _evict(self, bytes_max: int) -> None:
        while self.bytes > bytes_max and (order := self._kept_after_prune or self._eviction_order):
            if order[0][0] > self._durable_write_number:
                return
            self._release(*order.popleft())

    def _release(self, write: int, key: EntryKey) -> None:
        """A place has left its order."""
        self.bytes -= ENTRY_OVERHEAD_BYTES
        cached = self._entries.get(key)
        # A later write may have put the same index here again. It has its own place in the order.
        if cached is not None and cached[0] == write:
            del self._entries[key]
            self.bytes -= len(cached[1].data)
