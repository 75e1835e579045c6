"""What the cluster needs of a store: a log to read from, and a form for what is to be written.

`LogView` is the log of one group, as its Raft core sees it. `LogStore` serves all groups of a node. Both are
synchronous, because reads come from memory or from a memory map. Writes are data: the driver hands the writes of a turn
to the writer, and tells the host when they are durable.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import NamedTuple, Protocol

from cluster.packed_rows import NO_ROWS, NOT_STAGED, PackedRows
from cluster.types import Configuration, Entry, HardState, SnapshotMeta

MARK_MAX = (1 << 63) - 1
"""The highest high-water mark. No store gets so far, but a damaged node may claim it."""
DELETE_ALL_ROWS = (b"", None)
"""As the first of `GroupWrite.checkpoint_rows`, it deletes all earlier rows of the checkpoint, also damaged ones.

No row has this key. So a release up to 1.1 that replays it deletes nothing, and takes the rest for changed rows."""


class Compacted(Exception):
    """The index lies before the beginning of the log: Raft no longer has this entry."""


class BeyondLogEnd(Exception):
    """The index lies above the end of the log."""


class StoreDamage(Exception):
    """The store cannot return what it has stored. That is no bug, and the text says everything."""


class DamagedRow(Exception):
    """The row of an entry is not what was written there, or is missing. Other members have the entry."""

    group: int
    index: int | None


class RepairPending(Exception):
    """The row of the entry is damaged, and this node fetches the entry from another member. Read it again later."""


class ReadPending(RepairPending):
    """The row is on its way from the disk. Read it again after `Core.prefetched`, or later."""


class LostEntry(KeyError):
    """No member has an intact copy of the entry. Its messages are lost."""


class LogView(Protocol):
    """The log of one group, as its Raft core reads it. It shows all writes that were handed over, durable or not."""

    def initial_state(self) -> tuple[HardState, Configuration]:
        """Hard state and the configuration as of the newest snapshot."""

    def first_index(self) -> int:
        """Index after the last compacted one. At most snapshot index + 1: some older entries stay for slow members."""

    def last_index(self) -> int:
        """Index of the last entry, or first_index() - 1 if there is none."""

    def term(self, index: int) -> int:
        """Term of the entry; known from first_index() - 1 on. Raises Compacted below, BeyondLogEnd above the last."""

    def entries(self, lo: int, hi: int, bytes_max: int) -> list[Entry]:
        """Entries lo..hi-1, ascending; at least one, then as many as fit in bytes_max of data. Raises DamagedRow."""

    def snapshot_meta(self) -> SnapshotMeta:
        """The newest durable snapshot."""


@dataclass(slots=True)
class GroupWrite:
    """What one group wants written in one turn: changes in the order of the fields, in one transaction.

    Args:
        install: replace the whole checkpoint by `install_rows`, and set the snapshot. The log begins after it.
            At index 0 it deletes the replica: no row stays, in the log or beside it.
        install_staged: in the place of `install_rows`: the indexes of staged blocks (packed_rows.py), which have the
            rows in key order. The install uses them up.
        install_applied: with `install`: log rows up to this index stay, because they are committed and may have live
            messages. Later log rows are deleted.
        truncate_from: delete every log row at or above this index.
        entries: ascending, contiguous, may be empty.
        hard_state: None if unchanged.
        checkpoint: position of the checkpoint, with its changed rows in `checkpoint_rows`. `entries` up to this
            position stay until they are trimmed.
        compact_to: compact all entries up to this index. The index is not above that of the newest checkpoint.
            `first_index` becomes compact_to + 1, and `term(compact_to)` stays known. The rows of the entries stay,
            because they may have live messages, until they are in `trims`.
        compact_term: with `compact_to`: the term of the entry there. The store may not have the row of this entry any
            more.
        trims: indexes at or below compact_to whose rows may go. Ascending.
        live_rows: committed entries that this node lacks, or whose rows are damaged. They are kept beside the log.
            So are staged blocks, which go by `trims` if nothing installs them.
        replaced: indexes of those `live_rows` that take the place of compacted rows of the log, which go.
        is_retained: a hint that changes nothing: `entries` will probably stay for long.
    """

    group: int
    install: SnapshotMeta | None = None
    install_rows: PackedRows = NO_ROWS
    install_applied: int = 0
    truncate_from: int | None = None
    entries: list[Entry] = field(default_factory=list)
    hard_state: HardState | None = None
    checkpoint: SnapshotMeta | None = None
    checkpoint_rows: list[tuple[bytes, bytes | None]] = field(default_factory=list)
    compact_to: int | None = None
    compact_term: int = 0
    trims: list[int] = field(default_factory=list)
    live_rows: list[Entry] = field(default_factory=list)
    replaced: tuple[int, ...] = ()
    is_retained: bool = False
    install_staged: range = NOT_STAGED


NO_LATE_TURNS: Mapping[int, int] = MappingProxyType({})
"""See `Host.persisted`."""


class LentEntry(NamedTuple):
    """A verified entry whose data is still in the store's own pieces."""

    term: int
    kind: int
    ts: int
    size_bytes: int
    pieces: Sequence[memoryview]


class EntryLoan(Protocol):
    """Entries of one group. Close it before the turn goes on, and use none of their pieces after that."""

    @property
    def entries(self) -> Mapping[int, LentEntry]:
        """By index."""

    def keep(self, index: int) -> Entry:
        """Copy an entry, and cache it as `LogStore.entry_nowait` does."""

    def close(self) -> None: ...


class LogStore(Protocol):
    """The stored logs and states of all groups of a node: the read side."""

    @property
    def mark(self) -> int:
        """The high-water mark: each durable write raises it, and it never falls. It shows what this node promised."""

    @property
    def is_full(self) -> bool:
        """Whether the remaining disk space is reserved for writes that free space (raft/catch_up_throttle.py)."""

    def groups(self) -> list[int]:
        """The groups that were formed. One whose replica was deleted stays among them, empty."""

    def add(self, group: int, configuration: Configuration, *, recovering: bool) -> None:
        """Create an empty group, without IO. It is durable before any later write. Nothing happens if it exists."""

    def view(self, group: int) -> LogView:
        """The log of one group."""

    def note(self, writes: list[GroupWrite]) -> None:
        """Show these writes to readers from now on. Called before the list is handed to the writer.

        The store may insert writes of its own, for the groups that were added.
        """

    def data(self, group: int, index: int) -> bytes:
        """Data of an entry whose row exists, above or below the snapshot. Raises KeyError or DamagedRow."""

    def entry_nowait(self, group: int, index: int) -> Entry:
        """Like `entry`, but raises ReadPending where that would wait for the disk."""

    def lend_entries(self, group: int, indexes: Iterable[int], bytes_max: int) -> EntryLoan | None:
        """Lend the entries that `entry_nowait` would copy from the disk, up to the one that reaches the bound.

        One that is in memory is left out. It stops before one that is cold, damaged or missing, and raises nothing.
        """

    def unchecked_range(self, group: int, index: int, start: int, end: int) -> bytes:
        """A part of the data of an entry. It may be damaged or missing, so check it. Raises ReadPending."""

    def prefetch(self, group: int, indexes: Iterable[int]) -> None:
        """These entries will be read soon, but not those behind them. A warm store does not look at the indexes."""

    def release_entry(self, group: int, index: int) -> None:
        """An entry that was read from the disk will not be read again soon, so no cache needs to keep it."""

    def entry(self, group: int, index: int) -> Entry:
        """The whole entry of a row that `data` would find."""

    def time(self, group: int, index: int) -> int:
        """`Entry.ts` of an applied entry that `data` would find. Its data is not read, so damage may go unnoticed."""

    def stored_below(self, group: int, index: int, after: int = 0) -> Iterator[int]:
        """Indexes of the rows in (after, index], ascending. They are read as they are taken, also across writes."""

    def last_stored(self, group: int, index: int) -> int:
        """The last one of `stored_below`, or 0."""

    def rows(self, group: int) -> Iterator[tuple[bytes, bytes]]:
        """The rows of a group's checkpoint, in key order. Take all of them before the next write."""

    def rows_after(self, group: int, key: bytes, bytes_max: int) -> list[tuple[bytes, bytes]]:
        """The next of these rows after `key`, about `bytes_max` of them; none only at the end. Raises DamagedRow."""


class Pipeline(Protocol):
    """How far the commands of this node for a group have come.

    Attributes:
        epoch: rises when the commands that were in flight are given up (cluster/replication/origin.py).
        submitted: how many commands this node has submitted.
        applied: how many of them the group has applied.
    """

    epoch: int
    submitted: int
    applied: int

    @property
    def is_busy(self) -> bool:
        """Whether commands are in flight. Deferred ones that have not left this node yet do not count."""


class AnyGroup(Protocol):
    """A group of any kind: replicated, or the transient group of this node or of another one."""

    @property
    def pipeline(self) -> Pipeline:
        """This node's pipeline into the group, for reading."""

    @property
    def leads(self) -> bool:
        """Whether this node answers for the group."""

    def submit(self, parts: tuple[bytes, ...], *, is_deferred: bool = False) -> None:
        """Submit one command, in pieces, on this node's pipeline; see `Group.submit`."""
