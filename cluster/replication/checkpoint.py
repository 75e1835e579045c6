"""The rows of a group's checkpoint: its pipelines, its state machine, its roster, and the identity of its log."""

from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field

from cluster.interfaces import GroupWrite, LogStore
from cluster.packed_rows import NO_ROWS, NOT_STAGED, STAGED_INDEX_MIN, PackedRows, unpack_rows
from cluster.replication.checksums import RollingHash
from cluster.replication.incarnations import Incarnations
from cluster.replication.origin import Origins
from cluster.replication.roster_register import RosterRegister
from cluster.replication.state_machine import Row, StateMachine
from cluster.replication.steps import Steps
from cluster.replication.version import FIRST
from cluster.types import Entry, EntryKind, SnapshotMeta

INCARNATIONS_ROW = b"i"
ORIGIN_ROW_PREFIX = b"o"
MACHINE_ROW_PREFIX = b"m"
ROSTER_ROW = b"r"
ROLLING_HASH_ROW = b"t"
SMALL_STATE_BYTES_MAX = 512 << 10
"""A transfer keeps so many bytes of rows in memory. A larger state is staged."""


@dataclass(slots=True, frozen=True)
class GroupState:
    """All that applied entries change, but for the configuration and the version, which `SnapshotMeta` has."""

    machine: StateMachine
    origins: Origins = field(default_factory=Origins)
    register: RosterRegister = field(default_factory=RosterRegister)
    rolling_hash: RollingHash = field(default_factory=RollingHash)
    incarnations: Incarnations = field(default_factory=Incarnations)


def changed_rows(state: GroupState) -> list[Row]:
    """The rows that changed since the last call."""
    return _take_own_rows(state) + _prefixed(state.machine.checkpoint(full=False))


def all_rows(state: GroupState) -> list[Row]:
    """Like `all_rows_by_step`, at once."""
    return [row for rows in all_rows_by_step(state) for row in rows]


def all_rows_by_step(state: GroupState) -> Iterator[list[Row]]:
    """The caller must replace the rows in the store by them. The state must not change meanwhile."""
    yield from map(_prefixed, state.machine.all_rows_by_step())
    for part in (state.origins, state.register, state.incarnations):
        part.mark_unsaved()
    yield _take_own_rows(state)


def _take_own_rows(state: GroupState) -> list[Row]:
    rows: list[Row] = [(ORIGIN_ROW_PREFIX + k, v) for k, v in state.origins.changed_rows()]
    if (roster := state.register.changed_row()) is not None:
        rows.append((ROSTER_ROW, roster))
    if (incarnations := state.incarnations.changed_row()) is not None:
        rows.append((INCARNATIONS_ROW, incarnations))
    rows.append((ROLLING_HASH_ROW, state.rolling_hash.row()))
    return rows


def take_some_changed_rows(state: GroupState) -> list[Row]:
    """Some of `changed_rows`, while they are many."""
    return _prefixed(state.machine.take_early_rows())


def _prefixed(machine_rows: list[Row]) -> list[Row]:
    return [(MACHINE_ROW_PREFIX + k, v) for k, v in machine_rows]


class Rewrite:
    """Gathers all `rows` of a state over several turns. It is of no use once the group has `applied` more."""

    def __init__(self, state: GroupState, applied: int) -> None:
        self.applied = applied
        self.rows: list[Row] = []
        self._portions = all_rows_by_step(state)

    def resume(self) -> Steps[None]:
        for rows in self._portions:
            self.rows += rows
            yield


@dataclass(slots=True)
class SnapshotRows:
    """The rows of a snapshot on its way: those in the `staged` blocks of the store, and then those `in_memory`.

    Without a range from `Compactor.begin_staging`, they all stay in memory.
    """

    in_memory: PackedRows = NO_ROWS
    staged: range = NOT_STAGED
    size_bytes: int = 0  # of all that were added

    def add(self, rows: Sequence[tuple[bytes, bytes]]) -> None:
        block = PackedRows.of(rows)
        self.in_memory = PackedRows.chain([self.in_memory, block])
        self.size_bytes += block.size_bytes

    def stage(self) -> list[Entry]:
        """Give up the rows in memory, if the state is large. The caller must write these `GroupWrite.live_rows`."""
        if self.size_bytes <= SMALL_STATE_BYTES_MAX or self.staged.start < STAGED_INDEX_MIN:
            return []
        blocks, self.in_memory = self.in_memory.blocks, NO_ROWS
        start = self.staged.stop
        self.staged = range(self.staged.start, start + len(blocks))
        return [Entry(index, 0, EntryKind.NOOP, 0, block) for index, block in enumerate(blocks, start)]

    def read(self, store: LogStore, group: int) -> Iterator[tuple[bytes, bytes]]:
        """One staged block is in memory at a time. Raises DamagedRow."""
        for index in self.staged:
            block = store.data(group, index)
            store.release_entry(group, index)
            yield from unpack_rows(block)
        yield from self.in_memory

    def put_into(self, write: GroupWrite) -> None:
        assert not (self.staged and self.in_memory)
        write.install_rows, write.install_staged = self.in_memory, self.staged


@dataclass(slots=True)
class StagedCheckpoint:
    """A checkpoint that is loaded in steps, beside the state that it will replace. `machine` begins blank."""

    meta: SnapshotMeta
    machine: StateMachine
    _non_machine_rows: list[tuple[bytes, bytes]] = field(default_factory=list)

    def read(self, rows: Iterable[tuple[bytes, bytes]]) -> Steps[None]:
        """Malformed rows may raise anything."""
        self.machine.version = max(self.meta.machine_version, FIRST)
        machine_rows = _split_off_machine_rows(rows, self._non_machine_rows)
        yield from self.machine.restore_in_steps(machine_rows)
        deque(machine_rows, maxlen=0)
        _restore_non_machine(self._non_machine_rows, self.meta.index, GroupState(self.machine))

    def discard(self) -> None:
        """Free a state that replaces none. A machine may have cycles, which no collection would find."""
        self.machine.restore(())

    def replace(self, state: GroupState) -> None:
        state.machine.adopt(self.machine)
        _restore_non_machine(self._non_machine_rows, self.meta.index, state)


def restore(rows: Iterable[tuple[bytes, bytes]], applied: int, state: GroupState) -> None:
    """Load a checkpoint at once, and in place."""
    others: list[tuple[bytes, bytes]] = []
    machine_rows = _split_off_machine_rows(rows, others)
    state.machine.restore(machine_rows)
    deque(machine_rows, maxlen=0)  # a machine need not read all
    _restore_non_machine(others, applied, state)


def _split_off_machine_rows(
    rows: Iterable[tuple[bytes, bytes]], others: list[tuple[bytes, bytes]]
) -> Iterator[tuple[bytes, bytes]]:
    """The rows of the machine are not kept here, so each is freed once the machine has decoded it."""
    cut = len(MACHINE_ROW_PREFIX)
    for key, value in rows:
        if key.startswith(MACHINE_ROW_PREFIX):
            yield key[cut:], value
        else:
            others.append((key, value))


def _restore_non_machine(others: list[tuple[bytes, bytes]], applied: int, state: GroupState) -> None:
    cut = len(ORIGIN_ROW_PREFIX)
    state.origins.restore([(k[cut:], v) for k, v in others if k.startswith(ORIGIN_ROW_PREFIX)])
    state.register.restore([v for k, v in others if k == ROSTER_ROW])
    state.rolling_hash.restore([v for k, v in others if k == ROLLING_HASH_ROW], applied)
    state.incarnations.restore([v for k, v in others if k == INCARNATIONS_ROW])
