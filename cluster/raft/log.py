"""The log of one member: the stored entries, and the tail that is not durable yet (Raft 5.3).

The indexes have this order: snapshot <= applied <= handed <= min(commit, persisted) and persisted <= written <=
last_index. Only while a snapshot is being installed, `persisted` is below the snapshot.

- `written`: the last index given to the writer in a Ready; `persisted`: the last index known to be durable.
- `applying_index`: the last index handed out for applying; `applied`: the last index that is applied.

Leaders count `persisted` towards a majority. So it must never cover an entry that was replaced in memory after its
write began. `_writes_in_flight` prevents this: for each Ready in flight it has the number, and the last index whose
entry is still the same. A truncation lowers these indexes at once. An entry that is written again belongs to its new
write, even if its index and term are the old ones.

All entries above `persisted` are read from `_tail`, never from the store. So it does not matter here when the store
begins to show a write.
"""

from collections import deque

from cluster.interfaces import BeyondLogEnd, Compacted, DamagedRow, LogView, RepairPending
from cluster.types import Entry, SnapshotMeta

APPLYING_ENTRIES_MAX = 128
"""No more are handed out while so many wait to be applied. After a restart, all groups read theirs in the same turn."""
TAIL_BYTES_MAX = 4 << 20
"""Durable entries stay in memory until they are handed out for applying, unless the tail is larger than this."""


class RaftLog:
    """The stored log, its unstable tail, and the indexes between them.

    All that `view` holds at the start is durable. `applied` is the index to which the machine was restored.
    `has_unwritten`: the log has changed since `take_unwritten`.
    """

    __slots__ = (
        "_tail",
        "_tail_bytes",
        "_tail_first_index",
        "_term_start",
        "_truncate_from",
        "_writes_in_flight",
        "applied",
        "applying_index",
        "commit",
        "damaged",
        "first_index",
        "has_unwritten",
        "installing",
        "last_index",
        "last_term",
        "pending_snapshot",
        "persisted",
        "view",
        "written",
    )

    def __init__(self, view: LogView, commit: int, applied: int) -> None:
        self.view = view
        self.first_index = view.first_index()
        self.last_index = self.persisted = self.written = view.last_index()
        self.last_term = view.term(self.last_index)
        self.commit = max(commit, applied)
        self.applied = self.applying_index = applied
        assert self.first_index - 1 <= applied <= self.commit <= self.last_index, "stored log does not add up"
        self.damaged: dict[int, DamagedRow] = {}  # see damaged_entries.py
        self.has_unwritten = False
        self.pending_snapshot: SnapshotMeta | None = None
        self.installing: tuple[int, SnapshotMeta] | None = None
        self._tail: list[Entry] = []
        self._tail_bytes = 0
        self._tail_first_index = self.last_index + 1
        self._term_start = self.last_index
        self._truncate_from: int | None = None
        self._writes_in_flight: deque[tuple[int, int]] = deque()

    def term(self, index: int) -> int:
        """The term of the entry at `index`, which may be the last compacted one.

        Raises BeyondLogEnd above the last index, and Compacted below the log: a term of 0 could match another 0.
        """
        if self._term_start <= index <= self.last_index:
            return self.last_term
        if index > self.last_index:
            raise BeyondLogEnd(index)
        if index >= self._tail_first_index:
            return self._tail[index - self._tail_first_index].term
        if index < self.first_index - 1:
            raise Compacted(index)
        if self.installing is not None and index == self.installing[1].index:
            return self.installing[1].term
        if self.pending_snapshot is not None and index == self.pending_snapshot.index:
            return self.pending_snapshot.term
        return self.view.term(index)

    def matches(self, index: int, term: int) -> bool:
        """Whether the entry at `index` has this term. The last compacted entry counts, too."""
        if index > self.last_index or index < self.first_index - 1:
            return False
        return term == (self.last_term if index >= self._term_start else self.term(index))

    def is_up_to_date(self, last_index: int, last_term: int) -> bool:
        """Whether a log that ends there is at least as up to date as this one (Raft 5.4.1)."""
        return last_term > self.last_term or (last_term == self.last_term and last_index >= self.last_index)

    def conflict_hint(self, index: int, term: int) -> tuple[int, int]:
        """Return index and term of the last entry, at or below `index`, whose term is at most `term`.

        Terms never fall along a log. So the two logs cannot match above this entry, and one round skips whole terms.
        Term 0: not known, because the entry is compacted.
        """
        low, high = self.first_index - 1, min(index, self.last_index)
        if high < low:
            return high, 0
        while low < high:
            middle = (low + high + 1) >> 1
            if self.term(middle) <= term:
                low = middle
            else:
                high = middle - 1
        return low, self.term(low)

    def append(self, entries: list[Entry] | tuple[Entry, ...]) -> None:
        """Append entries, at least one. They continue the log."""
        last = entries[-1]
        assert entries[0].index == self.last_index + 1 and last.index == self.last_index + len(entries)
        if last.term != self.last_term:
            self._term_start = next(entry.index for entry in entries if entry.term == last.term)
            self.last_term = last.term
        self._tail += entries
        for entry in entries:
            self._tail_bytes += len(entry.data)
        self.last_index, self.has_unwritten = last.index, True

    def accept(self, prev_index: int, entries: tuple[Entry, ...]) -> None:
        """Store a leader's entries after `prev_index`, which matches and is not below the commit index.

        Only a conflict of terms truncates the log. An append that arrives late has entries that the log has already,
        and the entries after them must stay.
        """
        if prev_index != self.last_index:
            entries = self._skip_matching_entries(entries)
        if entries:
            self.append(entries)

    def truncate(self, index: int) -> None:
        """Drop the entries from `index` on. None of them may be committed."""
        assert index > self.commit, f"would truncate committed entries from {index}, commit is {self.commit}"
        last_term = self.term(index - 1)
        if index <= self.written:
            before = self._truncate_from
            self._truncate_from = index if before is None else min(before, index)
            self.written, self.has_unwritten = index - 1, True
        self.persisted = min(self.persisted, index - 1)
        self._writes_in_flight = deque(
            (number, min(last, index - 1)) for number, last in self._writes_in_flight
        )
        if index <= self._tail_first_index:
            self._tail, self._tail_bytes, self._tail_first_index = [], 0, index
        else:
            self._tail_bytes -= size_bytes(self._tail[index - self._tail_first_index :])
            del self._tail[index - self._tail_first_index :]
        self.last_index, self.last_term = index - 1, last_term
        self._term_start = min(self._term_start, index - 1)

    def _skip_matching_entries(self, entries: tuple[Entry, ...]) -> tuple[Entry, ...]:
        for position, entry in enumerate(entries):
            if entry.index > self.last_index:
                return entries[position:]
            if self.term(entry.index) != entry.term:
                self.truncate(entry.index)
                return entries[position:]
        return ()

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Return entries from `lo` to at most `hi` - 1: at least one, then as many as fit in bytes_max.

        There may be fewer: a call reads past no damaged row, and from the store into memory only if all fits.

        Raises:
            Compacted: the log begins after `lo`.
            RepairPending: the row of `lo` is damaged.
            DamagedRow: a row is damaged, and its entry is not known to be committed.
        """
        if lo < self.first_index:
            raise Compacted(lo)
        if lo < self._tail_first_index:
            try:
                stored = self.view.entries(lo, min(hi, self._tail_first_index), bytes_max)
            except DamagedRow as damage:
                index = damage.index
                if index is None or index > self.commit:
                    raise
                self.damaged[index] = damage
                if index == lo:
                    raise RepairPending from damage
                return self.view.entries(lo, index, bytes_max)
            if (
                lo + len(stored) == self._tail_first_index
                and size_bytes(stored) + self._tail_bytes <= bytes_max
            ):
                return stored + self._tail[: hi - self._tail_first_index]
            return stored
        start = lo - self._tail_first_index
        entries = self._tail[start : hi - self._tail_first_index]
        if self._tail_bytes <= bytes_max:
            return entries
        total = 0
        for position, entry in enumerate(entries):
            total += len(entry.data)
            if total > bytes_max and position:
                return entries[:position]
        return entries

    def log_compacted(self) -> None:
        """The store has compacted the log. Raft no longer sees the entries below the new first index."""
        self.first_index = max(self.first_index, self.view.first_index())
        self._term_start = max(self._term_start, self.first_index - 1)

    def commit_to(self, index: int) -> bool:
        """Raise the commit index, which never passes the end of the log. Returns whether it rose."""
        if index <= self.commit:
            return False
        assert index <= self.last_index, f"commit {index} lies past the end {self.last_index}"
        self.commit = index
        return True

    def restore(self, meta: SnapshotMeta) -> None:
        """Replace the whole log by a snapshot above the commit index. The snapshot is durable when its Ready is."""
        assert meta.index > self.commit
        self.pending_snapshot, self.installing, self.has_unwritten = meta, None, True
        self._tail, self._tail_bytes, self._tail_first_index = [], 0, meta.index + 1
        self._truncate_from = None
        self._writes_in_flight.clear()
        self.first_index = meta.index + 1
        self.last_index = self._term_start = self.written = meta.index
        self.last_term = meta.term
        self.persisted = min(self.persisted, self.commit)
        self.commit = self.applied = self.applying_index = meta.index

    def take_unwritten(self, number: int) -> tuple[SnapshotMeta | None, int | None, list[Entry]]:
        """Hand over what Ready `number` is to store: snapshot, truncate_from, entries."""
        entries = self._tail[self.written + 1 - self._tail_first_index :]
        snapshot, truncate_from = self.pending_snapshot, self._truncate_from
        if snapshot is not None:
            self.installing = (number, snapshot)
        self.pending_snapshot = self._truncate_from = None
        self.written, self.has_unwritten = self.last_index, False
        if entries or snapshot is not None:
            self._writes_in_flight.append((number, self.last_index))
        return snapshot, truncate_from, entries

    def on_persisted(self, number: int) -> bool:
        """All Readys up to `number` are durable. Returns whether `persisted` rose."""
        before = self.persisted
        writes = self._writes_in_flight
        while writes and writes[0][0] <= number:
            # A truncation between two writes can make the later index the lower one. Each of them is durable.
            if (last := writes.popleft()[1]) > self.persisted:
                self.persisted = last
        if self.installing is not None and self.installing[0] <= number:
            self.installing = None
        if self._tail_bytes > TAIL_BYTES_MAX:
            self._evict_tail_up_to(self.persisted)
        return self.persisted > before

    def take_committed(self, bytes_max: int) -> list[Entry]:
        """Hand out committed, durable entries for applying: at least one, or none if the first one's row is damaged."""
        last = self.commit if self.commit < self.persisted else self.persisted
        if last - self.applying_index > APPLYING_ENTRIES_MAX:
            last = self.applying_index + APPLYING_ENTRIES_MAX
        try:
            entries = self.entries(self.applying_index + 1, last + 1, bytes_max)
        except RepairPending:
            return []
        self.applying_index = entries[-1].index
        self._evict_tail_up_to(self.persisted if self._tail_bytes > TAIL_BYTES_MAX else self.applying_index)
        return entries

    def _evict_tail_up_to(self, last: int) -> None:
        count = last + 1 - self._tail_first_index
        if count > 0:
            for entry in self._tail[:count]:
                self._tail_bytes -= len(entry.data)
            del self._tail[:count]
            self._tail_first_index += count


def size_bytes(entries: list[Entry] | tuple[Entry, ...]) -> int:
    total = 0
    for entry in entries:
        total += len(entry.data)
    return total
