"""A holder's share of a standby's round: what has changed in its replicas since the cut that the standby has.

If the replica still knows the standby's cut id (cluster/replication/cut_changes.py), the work and the bytes follow the
changes, and no checkpoint is written or pinned. Otherwise all its rows are sent, as for a backup. In both cases the
entries are those that are live at the new cut and above the old one.

A committed entry never gains a message. So the entries that a broken round has brought serve every later cut of the
same log, and any replica can leave them out.
"""

from collections.abc import Generator, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise, takewhile
from typing import NamedTuple, Self

import xxhash

from cluster.backup.export import (
    RECORD_BYTES_MAX,
    RECORD_ENTRIES_MAX,
    Cut,
    CutReader,
    GroupCut,
    Pause,
    chunks,
    paginate,
)
from cluster.backup.stream import (
    AnyRecord,
    ChangedRows,
    DeadSpans,
    End,
    GroupStart,
    Header,
    HollowEntries,
    Position,
    Span,
)
from cluster.interfaces import DamagedRow, LogStore, ReadPending
from cluster.replication import hollow
from cluster.replication.cut_changes import Changes
from cluster.replication.group import Group
from cluster.replication.incarnations import incarnation_at
from cluster.replication.state_machine import LiveEntries
from cluster.types import Entry

_NODE_BITS = 16


class BaseCut(NamedTuple):
    """The cut of one group that a standby has. All are 0 if it has none, and `cut_id` alone if it knows no cut id."""

    index: int = 0  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    incarnation: int = 0
    cut_id: int = 0

    @property
    def holder(self) -> int:
        """The node that gave the cut id."""
        return self.cut_id & (1 << _NODE_BITS) - 1


class ReceivedUpTo(NamedTuple):
    """Up to `index`, a standby has all entries of a group that are live at the cut with this index and incarnation."""

    index: int = 0  # type: ignore[assignment]  # the word of the log; tuple.index is not used
    cut: int = 0
    incarnation: int = 0


class PartialCopy(NamedTuple):
    """What a standby has of an unfinished round, by group. `entries` and `size_bytes` only show progress."""

    lineage: str
    is_full: bool
    groups: tuple[ReceivedUpTo, ...]
    entries: int = 0
    size_bytes: int = 0

    def with_entries(self, gid: int, entries: Sequence[Entry]) -> Self:
        received = self.groups[gid]._replace(index=entries[-1].index)
        return self._replace(
            groups=(*self.groups[:gid], received, *self.groups[gid + 1 :]),
            entries=self.entries + len(entries),
            size_bytes=self.size_bytes + sum([len(entry.data) for entry in entries]),
        )

    def as_json(self) -> dict[str, object]:
        return self._asdict() | {"groups": [list(received) for received in self.groups]}


class RoundRequest(NamedTuple):
    """What a standby holds: the lineage of its copy, the cut by group, and what broken rounds have brought.

    Args:
        attempt: counts the requests of a standby's process. 0: it continues no answer.
        broken_attempt, offset: the answer that it can continue, and how many bytes it has of that.
    """

    lineage: str = ""
    groups: Sequence[BaseCut] = ()
    partial: PartialCopy | None = None
    attempt: int = 0
    broken_attempt: int = 0
    offset: int = 0

    def as_json(self) -> dict[str, object]:
        return self._asdict() | {
            "groups": [list(since) for since in self.groups],
            "partial": self.partial and self.partial.as_json(),
        }

    def numbers(self, gids: Sequence[int]) -> list[int]:
        """Each group's `BaseCut`, and then each group's `ReceivedUpTo`."""
        parts: list[BaseCut | ReceivedUpTo] = [
            self.groups[gid] if gid < len(self.groups) else BaseCut() for gid in gids
        ]
        if (partial := self.partial) is not None and partial.is_full == (not self.groups):
            parts += [partial.groups[gid] if gid < len(partial.groups) else ReceivedUpTo() for gid in gids]
        return [number for part in parts for number in part]


class DeltaCut(Cut):
    """One replica as it is now, as its differences from an earlier cut."""

    def __init__(self, group: Group, changes: Changes) -> None:
        is_unmoved = group.applied == changes.index
        super().__init__(group, LiveEntries() if is_unmoved else group.machine.live_snapshot(changes.index))
        self.rows, self.dead, self.hollowed = dict(changes.rows), changes.dead[:], changes.hollowed[:]


class RoundExport:
    """The cut of some replicas of this node, for a standby. `serial` differs for each one of this process."""

    def __init__(
        self,
        groups: Sequence[Group],
        store: LogStore,
        reader: CutReader,
        held: Mapping[int, tuple[BaseCut, ReceivedUpTo]],
        serial: int,
    ) -> None:
        self._store = store
        self._reader = reader
        self._base_cuts = {gid: since for gid, (since, _) in held.items()}
        self.cuts: list[Cut] = []
        self._unsent_cut_ids: dict[int, int] = {}  # by group, the cut id that the standby has not got yet
        for group in groups:
            base, by_cut = self._base_cuts[group.id], group.compactor.cut_changes
            group.compactor.gather_cut_changes()
            changes = by_cut.get(base.cut_id)
            if changes is not None and changes.index == base.index:
                self.cuts.append(DeltaCut(group, changes))
            else:
                self.cuts.append(GroupCut(group, store))
            cut_id = self._unsent_cut_ids[group.id] = _new_cut_id(group, serial)
            by_cut.add(cut_id, index=group.applied, parent=base.cut_id)
        self._resume_index = {
            cut.group.id: _resume_index(cut.position, *held[cut.group.id]) for cut in self.cuts
        }

    def release(self, cut: Cut) -> None:
        cut.group.compactor.cut_changes.pop(self._unsent_cut_ids.pop(cut.group.id, 0), None)
        cut.release()

    def records(self) -> Iterator[AnyRecord | End | Pause]:
        """As `Export.records`. The header says whether the standby's cut is in the past of these replicas."""
        positions: list[Position] = []
        for cut in self.cuts:
            yield from (Pause.YIELD for _ in cut.live.prepare())
            since, count = self._standby_last_index(cut), 0
            for indexes in chunks(cut.live.indexes()):
                count += sum([index > since for index in indexes])
                yield Pause.YIELD
            positions.append(
                cut.position._replace(entries=count, incarnations=cut.position.incarnations[-1:])
            )
        fits = all(_descends_from_cut(cut.position, self._base_cuts[cut.group.id]) for cut in self.cuts)
        yield Header.of(positions)._replace(is_incremental=fits, kept=tuple(self._resume_index.values()))
        for cut in self.cuts:
            yield from self._state(cut)
        yield End()
        for cut in self.cuts:
            yield from self._reader.entries(cut, self._standby_last_index(cut))
            cut.release()
        yield End()

    def _standby_last_index(self, cut: Cut) -> int:
        return self._resume_index[cut.group.id] or self._base_cuts[cut.group.id].index

    def _state(self, cut: Cut) -> Iterator[AnyRecord | Pause]:
        gid = cut.group.id
        yield GroupStart(gid, self._unsent_cut_ids.pop(gid), is_whole=isinstance(cut, GroupCut))
        if isinstance(cut, DeltaCut):
            yield from (ChangedRows(gid, rows) for rows in paginate(sorted(cut.rows.items())))
            for indexes in chunks(iter(cut.dead)):
                yield DeadSpans(gid, _spans(sorted(indexes)))
            yield from self._hollowed_records(cut)
        elif isinstance(cut, GroupCut):
            yield from (ChangedRows(gid, rows) for rows in self._reader.rows(cut))
            yield from _dead_spans(cut, after=0, last=self._base_cuts[gid].index)
        yield from _dead_spans(cut, after=self._base_cuts[gid].index, last=self._resume_index[gid])

    def _hollowed_records(self, cut: DeltaCut) -> Iterator[HollowEntries | Pause]:
        """They only save the standby's space, so one that cannot be read is left out."""
        entries: list[Entry] = []
        size = 0
        for count, index in enumerate(cut.hollowed, 1):
            entry = yield from self._read(cut.group.id, index)
            if entry is not None and 0 < hollow.hollowed_at_index(entry) <= cut.position.index:
                entries.append(entry)
                size += len(entry.data)
            if size >= RECORD_BYTES_MAX or count % RECORD_ENTRIES_MAX == 0 or count == len(cut.hollowed):
                yield HollowEntries(cut.group.id, entries) if entries else Pause.YIELD
                entries, size = [], 0

    def _read(self, gid: int, index: int) -> Generator[Pause, None, Entry | None]:
        while True:
            try:
                return self._store.entry_nowait(gid, index)
            except KeyError, DamagedRow:
                return None
            except ReadPending:
                yield Pause.WAIT


def _new_cut_id(group: Group, serial: int) -> int:
    """The epoch is random for each process. A cut id has 53 bits, so that any reader of JSON keeps it exact."""
    return (
        xxhash.xxh3_64_intdigest(b"%d %d" % (group.pipeline.epoch, serial)) >> 27 << _NODE_BITS | group.node
    )


def _resume_index(position: Position, since: BaseCut, received: ReceivedUpTo) -> int:
    """See `Header.kept`."""
    is_in_past = received.incarnation and _descends_from_cut(
        position, BaseCut(received.cut, received.incarnation)
    )
    return received.index if is_in_past and since.index < received.index <= received.cut else 0


def _descends_from_cut(position: Position, since: BaseCut) -> bool:
    is_same = incarnation_at(position.incarnations, since.index) == since.incarnation
    return since.index <= position.index and is_same


def _spans(ascending: Iterable[int]) -> list[Span]:
    spans: list[Span] = []
    for index in ascending:
        first = spans.pop()[0] if spans and index <= spans[-1][1] + 1 else index
        spans.append((first, index))
    return spans


def _dead_spans(cut: Cut, *, after: int, last: int) -> Iterator[DeadSpans | Pause]:
    """The spans of all indexes in this range that are not live."""
    previous = after
    for indexes in chunks(takewhile(last.__ge__, cut.live.indexes())):
        bounds = [previous, *[index for index in indexes if index > after]]
        gaps = [(before + 1, index - 1) for before, index in pairwise(bounds) if index > before + 1]
        yield DeadSpans(cut.group.id, gaps) if gaps else Pause.YIELD
        previous = bounds[-1]
    if previous < last:
        yield DeadSpans(cut.group.id, [(previous + 1, last)])
