"""`cluster.interfaces.LogStore` over LMDB and its WAL: reads the logs and snapshots of all groups.

Only the loop's thread may use it, but for `cached_entry`. `writer.py` does the writing. In each turn `note(writes)`
comes first, then `Writer.submit(number, writes)` with the same writes. The writer calls `settle` when they are durable,
and `flushed` when they are in LMDB. Both keep the order of each group's writes.
"""

from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice

from cluster.interfaces import EntryLoan, GroupWrite
from cluster.types import Configuration, Entry, HardState, SnapshotMeta
from node.storage.delta import Delta
from node.storage.entry_cache import EntryCache
from node.storage.environment import Environment
from node.storage.errors import as_store_error
from node.storage.flusher import replay_wal, skip_sequence
from node.storage.group_log import GroupLog
from node.storage.journal.record import Journaled, RowLocation
from node.storage.lmdb.integrity import check_row_groups
from node.storage.prefetcher import Prefetcher

CACHE_BYTES_MAX = 16 << 20
"""Recent entries in memory. At 100 MB/s these are the entries of the last 0.16 s: twenty times what a consumer needs
that keeps up. Older entries are read from the journal or from LMDB."""
READ_CACHE_BYTES_MAX = 4 << 20
"""Entries that were read back for delivery. A run is delivered in several slices, but read and checked only once."""
CACHED_TIMESTAMPS_MAX = 20_000
"""Times of entries in memory, some 4 MB. Each listing of the queues reads the same ones."""
TIMESTAMP_SCAN_MAX = 64
"""Cached times that one call of `prune_cache` looks at."""


class LmdbStore:
    """The stored logs and states of all groups of a node.

    Args:
        environment: an open data directory. Its WAL is first replayed into LMDB. If that fails, the
            directory is closed.

    Attributes:
        mark: the high-water mark (`Environment.mark`). `Writer` reports nothing above it as durable.
        is_full: the rest of the disk's space must be kept for the writes that make space.

    Raises:
        DamagedStore: something is missing that was promised.
        StoreError
    """

    def __init__(self, environment: Environment, cache_bytes_max: int = CACHE_BYTES_MAX) -> None:
        self.environment = environment
        self.prefetcher = Prefetcher(environment)
        self._cache, self._cache_bytes_max = EntryCache(cache_bytes_max), cache_bytes_max
        self._read_cache = EntryCache(min(READ_CACHE_BYTES_MAX, cache_bytes_max))
        self._number = 0  # of the newest noted write
        self._durable_write_number = 0
        self._logs: dict[int, GroupLog] = {}
        self._new_group_writes: list[GroupWrite] = []  # the first writes of new groups, until the next `note`
        self._timestamp_cache: dict[tuple[int, int], int] = {}
        try:
            replay_wal(environment)
            groups = environment.groups()
            check_row_groups(environment.path, environment.lmdb, environment.tables, groups)
            for group in groups:
                self._open(group)
        except Exception as error:
            environment.close()
            raise as_store_error(error, environment.path) from error
        self.mark = environment.mark
        self.is_full = environment.space.is_full
        environment.space.on_full = partial(setattr, self, "is_full")

    @property
    def has_unflushed_deletion(self) -> bool:
        return any(log.has_unflushed_deletion for log in self._logs.values())

    def skip_to(self, mark: int) -> None:
        """Go on above a high-water mark that a peer has seen. Call this before the first write only."""
        skip_sequence(self.environment, mark)
        self.mark = self.environment.mark

    def form(self, group: int, configuration: Configuration, *, recovering: bool = False) -> None:
        """Like `add`, but durable at once. It blocks and needs space, so it is for a node that does not run yet."""
        if group not in self._logs:
            self.environment.form(group, configuration, recovering=recovering)
            self._open(group)

    def add(self, group: int, configuration: Configuration, *, recovering: bool) -> None:
        """Create a group with its first configuration. Nothing happens if the group exists.

        Its first write is that of a deleted replica, and goes through the journal. The flusher creates the table.
        """
        if group not in self._logs:
            hard, snapshot = HardState(0, 0, 0, recovering), SnapshotMeta(0, 0, 0, configuration, 0)
            self._logs[group] = GroupLog(
                self.environment, group, self._cache, self._read_cache, (hard, snapshot)
            )
            self._new_group_writes.append(GroupWrite(group, install=snapshot, hard_state=hard))

    def groups(self) -> list[int]:
        return sorted(self._logs)

    def view(self, group: int) -> GroupLog:
        """The log of one group. Raises KeyError if it was never formed."""
        return self._logs[group]

    def note(self, writes: list[GroupWrite]) -> None:
        """Show these writes to readers from now on. Those that create the added groups are inserted before them."""
        if self._new_group_writes:
            writes[:0], self._new_group_writes = self._new_group_writes, []
        for write in writes:
            self._number += 1
            self._logs[write.group].note(self._number, write)

    def settle(self, journaled: Iterable[Journaled]) -> None:
        """The next noted writes of their groups are durable."""
        self.mark = self.environment.journal.mark
        for write in journaled:
            self._durable_write_number += 1
            self._logs[write.write.group].settle(write)
        self._cache.settle(self._durable_write_number)

    def flushed(self, delta: Delta) -> None:
        """The next settled writes of its groups are in LMDB."""
        for group, changes in delta.groups.items():
            self._logs[group].flushed(changes.writes)

    def cached_entry(self, group: int, location: RowLocation) -> Entry | None:
        return self._logs[group].cached_entry(location)

    def limit_cache(self, bytes_max: int) -> None:
        """Keep fewer recent entries than usual while memory is short."""
        self._cache.bytes_max = min(bytes_max, self._cache_bytes_max)
        self._cache.settle(self._durable_write_number)

    def prune_cache(self, is_needed: Callable[[int, int], bool]) -> None:
        """See `EntryCache.prune_unneeded`. `is_needed` takes a group and an index. Call this about once a second."""
        self._cache.prune_unneeded(is_needed)
        self._read_cache.prune_unneeded(is_needed)
        for key in list(islice(self._timestamp_cache, TIMESTAMP_SCAN_MAX)):
            ts = self._timestamp_cache.pop(key)
            if is_needed(*key):
                self._timestamp_cache[key] = ts  # at the end, so that the next call looks at others

    def drop_caches(self) -> None:
        """Free what can be read from the disk again."""
        self._cache.drop_durable()
        self._read_cache.drop_durable()
        self._timestamp_cache.clear()

    def log_bytes(self, group: int) -> int:
        """Bytes that the entries of a group take in LMDB and in the journal, with those below the snapshot."""
        return self.environment.log_bytes(group) + self._logs[group].journal_bytes()

    def data(self, group: int, index: int) -> bytes:
        """Data of an entry at any index whose row exists. Raises KeyError if there is none, CorruptRow."""
        return self._logs[group].entry(index).data

    def entry(self, group: int, index: int) -> Entry:
        """The entry of a row that `data` would find."""
        return self._logs[group].entry(index)

    def entry_nowait(self, group: int, index: int) -> Entry:
        """Like `entry`, but raises ReadPending if LMDB's pages are not in memory."""
        return self._logs[group].entry(index, self.prefetcher)

    def lend_entries(self, group: int, indexes: Iterable[int], bytes_max: int) -> EntryLoan | None:
        log = self._logs.get(group)
        return None if log is None else log.lend(indexes, bytes_max, self.prefetcher)

    def unchecked_range(self, group: int, index: int, start: int, end: int) -> bytes:
        return self._logs[group].unchecked_range(index, start, end, self.prefetcher)

    def prefetch(self, group: int, indexes: Iterable[int]) -> None:
        if self.prefetcher.is_cold:
            self.prefetcher.request_scattered(group, indexes)

    def release_entry(self, group: int, index: int) -> None:
        self._read_cache.drop(group, index)

    def time(self, group: int, index: int) -> int:
        """The time of an applied entry, which never changes. Raises KeyError if there is none, CorruptRow."""
        ts = self._timestamp_cache.get((group, index))
        if ts is None:
            if len(self._timestamp_cache) >= CACHED_TIMESTAMPS_MAX:
                self._timestamp_cache.clear()
            ts = self._timestamp_cache[group, index] = self._logs[group].time(index)
        return ts

    def stored_below(self, group: int, index: int, after: int = 0) -> Iterator[int]:
        return self._logs[group].stored_below(index, after)

    def last_stored(self, group: int, index: int) -> int:
        return self._logs[group].last_stored(index)

    def rows(self, group: int) -> Iterator[tuple[bytes, bytes]]:
        """The snapshot rows of a group, in key order."""
        return self._logs[group].rows()

    def rows_after(self, group: int, key: bytes, bytes_max: int) -> list[tuple[bytes, bytes]]:
        """The next of these rows after `key`, about `bytes_max` of them; none only at the end. Raises CorruptRow."""
        return self._logs[group].rows_after(key, bytes_max)

    def _open(self, group: int) -> None:
        self._logs[group] = GroupLog(self.environment, group, self._cache, self._read_cache)
