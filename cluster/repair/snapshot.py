"""Sends a snapshot of a group to a member that lags behind the leader's log.

1. The sender offers its newest checkpoint, and the member says up to where it has the entries.
2. The sender sends the live entries from there up to the checkpoint. They are committed, so they are the same
   everywhere, and the member can store each part as it comes.
3. The sender sends the rows of the state. When all parts are there, the member hands the position to Raft.

The sender reads each row when it sends it, so the checkpoint must not change meanwhile. If it has to, the sender first
stages the rest in its store. It leaves out entries whose messages have gone since the checkpoint. Nobody reads these at
the member: committed entries have removed their messages, and it applies those before it serves a client or leads.

snapshot_senders.py and snapshot_receivers.py run the transfers of a node.
"""

from collections.abc import Callable, Generator, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice, pairwise

from cluster.cluster_time import TICK_MS
from cluster.interfaces import LogStore, ReadPending, RepairPending
from cluster.replication.checkpoint import SnapshotRows
from cluster.replication.envelope import SnapshotAccept, SnapshotPart
from cluster.token_bucket import UNLIMITED, TokenBucket
from cluster.types import GUARANTEED_INFLIGHT_BYTES, Entry, SnapshotMeta

BURST_MS = 2 * TICK_MS
"""Unused time counts towards the rate up to this much. It exceeds a tick, after which a transfer looks again."""
PART_BYTES_MAX = 128 * 1024
"""The last entry of a part may exceed it. Each part is read, sent and written beside the data that clients wait for."""
PARTS_IN_FLIGHT_MAX = 2
READ_ROWS_MAX = 2_048
"""Rows of the checkpoint that a sender reads for one part, or ahead in one turn."""
READ_AHEAD_BYTES_MAX = 512 * 1024
PART_INDEXES_MAX = 1024
"""Rows that are looked at for one part. Millions of dead ones may wait for their trims."""


def rate_limit(bytes_per_s_max: int) -> TokenBucket:
    """0: no limit. A part of any size may pass, and nothing more should until time has repaid its debt."""
    return TokenBucket(bytes_per_s_max or UNLIMITED, BURST_MS)


def part_bytes(part: SnapshotPart) -> int:
    entries = sum([len(entry.data) for entry in part.entries])
    return entries + _row_bytes(part.rows)


def _row_bytes(rows: Iterable[tuple[bytes, bytes]]) -> int:
    return sum([len(key) + len(value) for key, value in rows])


def _take_rows(rows: Iterable[tuple[bytes, bytes]], bytes_max: int) -> list[tuple[bytes, bytes]]:
    """The last one may exceed `bytes_max`."""
    taken = []
    for key, value in islice(rows, READ_ROWS_MAX):
        taken.append((key, value))
        bytes_max -= len(key) + len(value)
        if bytes_max <= 0:
            break
    return taken


@dataclass(slots=True)
class SnapshotSender:
    group: int
    peer: int
    term: int
    meta: SnapshotMeta
    transfer: int
    moved_at_ms: int
    is_short: bool = False  # it has few entries to send
    sent: int = 0  # number of parts
    received: int = 0
    sent_bytes: int = 0
    sent_index: int = 0  # all live entries up to here were sent
    finished: bool = False  # the last part was sent
    awaits_repair: bool = False  # the next part waits for an entry that must come from another member first
    is_follow_up: bool = False  # the member stands where its last snapshot has left it
    is_reading_ahead: bool = False  # its pin waits to go until all rows are read
    rows_ahead: SnapshotRows | None = None  # those that it has taken from the checkpoint for that
    staged_at_mark: int = -1  # the store's, when the last block of them was written
    _unread_rows: Iterator[tuple[bytes, bytes]] | None = None  # of the checkpoint
    _unsent_rows_ahead: Iterator[tuple[bytes, bytes]] | None = None
    _parts: Iterator[SnapshotPart | None] | None = None
    _in_flight_max: int = PARTS_IN_FLIGHT_MAX  # nothing follows a large part until it has arrived

    def begin(self, store: LogStore, entry: Callable[[int, int], Entry], applied: int) -> None:
        """The member wants the state, and has the entries up to `applied`. `entry` raises as `EntryRepair.entry`."""
        if self._parts is None:
            indexes = store.stored_below(self.group, self.meta.index, applied)
            self._parts = self._make_parts(indexes, entry)
            self._unread_rows = iter(store.rows(self.group))

    def read_ahead(self, store: LogStore, ahead: SnapshotRows) -> None:
        """Add a block of rows to `ahead`, while it `is_reading_ahead`. The store must have those that are staged."""
        if rows := _take_rows(self._unread_rows or (), READ_AHEAD_BYTES_MAX):
            ahead.add(rows)
        else:
            self.is_reading_ahead, self._unread_rows = False, None
            self._unsent_rows_ahead = ahead.read(store, self.group)

    def close(self) -> None:
        """Free the rows and entries now. The generator refers to this sender, so they would wait for a full GC."""
        self._parts = self._unread_rows = self._unsent_rows_ahead = self.rows_ahead = None

    @property
    def has_begun(self) -> bool:
        return self._parts is not None

    @property
    def needs_checkpoint(self) -> bool:
        """Whether it has yet to read rows of the checkpoint that it offered."""
        return not self.has_begun or self._unread_rows is not None

    def next_parts(self) -> list[SnapshotPart]:
        parts: list[SnapshotPart] = []
        while (
            self._parts is not None and not self.finished and self.sent - self.received < self._in_flight_max
        ):
            self.awaits_repair = False
            part = next(self._parts)
            if part is None:
                break
            self.sent += 1
            self.finished = part.last
            self.sent_bytes += (size_bytes := part_bytes(part))
            if part.rows or part.entries:
                self.sent_index = self.meta.index if part.rows else part.entries[-1].index
            self._in_flight_max = PARTS_IN_FLIGHT_MAX if size_bytes <= GUARANTEED_INFLIGHT_BYTES else 1
            parts.append(part)
        return parts

    def _make_parts(
        self, indexes: Iterable[int], read: Callable[[int, int], Entry]
    ) -> Iterator[SnapshotPart | None]:
        """Yields None as long as the next part is not complete."""
        number = size = 0
        entries: list[Entry] = []
        for count, index in enumerate(indexes, 1):
            if (entry := (yield from self._read(read, index))) is not None:
                entries.append(entry)
                size += len(entry.data)
                del entry  # or a large one would stay until the next is read
            if size >= PART_BYTES_MAX or count % PART_INDEXES_MAX == 0:
                yield self._build_part(number, tuple(entries), (), last=False)
                number, size, entries = number + 1, 0, []
        while True:
            while self.is_reading_ahead:
                yield None
            rows = _take_rows(self._unsent_rows_ahead or self._unread_rows or (), PART_BYTES_MAX - size)
            if len(rows) < READ_ROWS_MAX and size + _row_bytes(rows) < PART_BYTES_MAX:
                break
            yield self._build_part(number, tuple(entries), tuple(rows), last=False)
            number, size, entries = number + 1, 0, []
        self._unread_rows = None
        yield self._build_part(number, tuple(entries), tuple(rows), last=True)

    def _read(self, read: Callable[[int, int], Entry], index: int) -> Generator[None, None, Entry | None]:
        """Yields until the entry has come. Returns None if it has no live message."""
        while True:
            try:
                return read(self.group, index)
            except KeyError:
                return None
            except RepairPending as pending:
                self.awaits_repair = not isinstance(pending, ReadPending)
            yield None

    def _build_part(
        self, number: int, entries: tuple[Entry, ...], rows: tuple[tuple[bytes, bytes], ...], *, last: bool
    ) -> SnapshotPart:
        return SnapshotPart(
            self.group, self.term, self.meta.index, number, entries, rows, last, self.transfer
        )


@dataclass(slots=True)
class SnapshotReceiver:
    """The parts that have come so far of the state that `sender` offered in `term`."""

    sender: int
    term: int
    meta: SnapshotMeta
    transfer: int
    start_after: int = 0  # this node needs no entry up to this index
    is_follow_up: bool = False  # this node stands where its last snapshot has left it
    moved_at_ms: int = 0
    parts: int = 0
    complete: bool = False
    entries: list[Entry] = field(default_factory=list)  # not handed to the store yet
    rows: SnapshotRows = field(default_factory=SnapshotRows)
    _last_key: bytes = b""

    def accept(self, group: int) -> SnapshotAccept:
        return SnapshotAccept(group, self.term, self.meta.index, self.start_after)

    def matches(self, sender: int, part: SnapshotPart) -> bool:
        """Whether a part belongs to this transfer.

        Another transfer may cut the same state into different parts. A mixture of both would have gaps.
        """
        own = (self.sender, self.term, self.meta.index, self.transfer)
        return own == (sender, part.term, part.index, part.transfer)

    def add(self, part: SnapshotPart) -> bool:
        """Take the next part; False if it is not the next one, or if its rows are out of order."""
        keys = [self._last_key, *[key for key, _ in part.rows]]
        if self.complete or part.number != self.parts or any(a >= b for a, b in pairwise(keys)):
            return False
        self.parts += 1
        self._last_key = keys[-1]
        self.rows.add(part.rows)
        self.entries.extend(part.entries)
        self.complete = part.last
        return True
