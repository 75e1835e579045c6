"""Checkpoints a group, compacts its log, and trims the rows that nothing needs any more.

Message bodies are stored only in the log, so compaction has two steps. Raft's log is cut at the checkpoint before the
newest one, which leaves slow followers something to catch up from. The row of a compacted entry is trimmed when it has
no live message either.

A leader also keeps the entries that a lagging member has yet to get, up to a bound, because a snapshot in their place
would close that member's clients. This holds up no checkpoint.
"""

from array import array
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from operator import itemgetter

from cluster.cluster_time import TICK_MS
from cluster.interfaces import DELETE_ALL_ROWS, MARK_MAX, GroupWrite, LogStore
from cluster.packed_rows import STAGED_INDEX_MIN, PackedRows
from cluster.raft.core import Raft
from cluster.raft.progress import REPLICATE, ProgressState
from cluster.replication import checkpoint
from cluster.replication.checkpoint import GroupState, StagedCheckpoint
from cluster.replication.cut_changes import CutChanges
from cluster.replication.state_machine import Row
from cluster.replication.steps import Steps, TurnBudget
from cluster.replication.turn import GroupOutput
from cluster.types import METADATA_GROUP, SnapshotMeta

CHECKPOINT_BYTES = 8 * 1024 * 1024
"""After this much applied log, a new checkpoint is worth its cost. As much of the log stays for slow followers."""
CHECKPOINT_ENTRIES = 20_000
"""The same for logs of small entries, which a restart has to replay one by one."""
CHECKPOINT_TICKS = 5 * 60_000 // TICK_MS
"""The same for a quiet log. Else a new replica would replay hours of entries, of all groups at once, and keep the
memory of that peak."""
FOLLOWER_LAG_BYTES_MAX = 256 * 1024 * 1024
"""A follower that lags by more gets a snapshot."""
ENTRY_OVERHEAD_BYTES = 400
"""An entry counts as so much more than its data. That bounds the number of entries, which one turn may have to cut."""
FOLLOWER_WAIT_TICKS_MAX = 10_000 // TICK_MS
"""See `awaits_lagging_follower`."""
QUIET_ENTRIES_MIN = 100
QUIET_BYTES_MIN = 1024 * 1024
"""A log below both is not compacted for its age, so an idle group writes nothing."""
IDLE_CHECKPOINT_BYTES_MIN = 256 * 1024
"""An idle group gets a checkpoint only if this much was applied since the last one: less is replayed in no time."""
TRIMS_MAX = 512
"""Rows that one group trims in one turn, which keeps the turn short."""
GATHERED_ROWS_MAX = 4_096
"""If a standby's rounds have taken so many changed rows from the state, a checkpoint frees their memory."""
SWEPT_ROWS_MAX = 64
"""Stored rows that one step of a sweep compares with the live entries. Their keys may have to come from the disk."""
STAGED_BLOCKS_MAX = 1 << 24
"""The indexes that one transfer may use for its staged blocks."""


class Compactor:
    """The checkpoints and the compaction of one group.

    Invariant: first_index - 1 <= compactable.index <= checkpoint.index <= applied.

    Attributes:
        checkpoint: the position of the newest checkpoint.
        applied_bytes: the group adds the size of each entry that it applies.
        checkpoint_pins: the snapshot transfers and backups that read its rows, or wait to. Nothing changes under them.
        log_pins: the log stays after each of these indexes, for a member that gets a snapshot or has just got one.
        is_saving: a checkpoint takes several turns. The group applies nothing meanwhile, or it might never end.
        is_writing: a checkpoint is on its way to the disk.
        is_damaged: the stored checkpoint cannot be read (cluster/repair/store_repair.py).
        is_rewrite_due: the next checkpoint replaces all of it.
        cut_changes: gets every row that changes, and every entry that a checkpoint finds dead.
    """

    def __init__(
        self,
        raft: Raft,
        state: GroupState,
        store: LogStore,
        *,
        touch: Callable[[], None],
        budget: TurnBudget,
    ) -> None:
        """Args: touch: has `step` called in the next turn."""
        self._group = raft.options.group
        self._raft = raft
        self._state = state
        self._machine = machine = state.machine
        self._store = store
        self._request_turn = touch
        self.checkpoint = self._next_compaction_point = SnapshotMeta(
            0, 0, 0, raft.configuration, machine.version
        )
        self.applied_bytes = self._checkpoint_at_bytes = self._compacted_at_bytes = 0
        # (index, `applied_bytes` there) from the beginning of the log on, at least one for each checkpoint's worth.
        self._log_positions = [(0, 0)]
        self._budget = budget
        self.is_gathering_rows = self.is_saving = self.is_writing = False
        self.is_damaged = self.is_rewrite_due = False
        self.checkpoint_pins: set[object] = set()
        self.log_pins: dict[object, int] = {}
        self.cut_changes = CutChanges()
        self._is_compaction_requested = self._is_checkpoint_requested = self._is_idle = False
        self._compacted_at_tick = raft.clock.ticks
        self._applied_at_idle_check = 0  # at the last `check_idle`
        # At first, the blocks that an earlier process has staged.
        self._indexes_to_trim = list(store.stored_below(self._group, MARK_MAX, STAGED_INDEX_MIN - 1))
        self._unused_staged_index = max(self._indexes_to_trim, default=STAGED_INDEX_MIN) + 1
        self._is_sweeping = False
        self._sweep_iterator: Iterator[int] | None = None  # None: the sweep has not begun
        self._swept_dead_indexes: list[int] = []  # dead now, but maybe live in the newest checkpoint
        # Changed rows that the state has handed over already.
        self._gathered_rows: dict[bytes, bytes | None] = {}
        self._rewrite: checkpoint.Rewrite | None = None
        # Each backup reads entries up to an index, so their trims wait in `_pinned_trims`.
        self._pinned_indexes: dict[object, int] = {}
        self._pinned_trims = array("Q")

    def restore(self, meta: SnapshotMeta, loaded: StagedCheckpoint | None) -> None:
        """Load the state from the checkpoint in the store, unless that is `loaded`, and begin a sweep."""
        if loaded is not None and loaded.meta == meta:
            loaded.replace(self._state)
        else:
            checkpoint.restore(self._store.rows(self._group), meta.index, self._state)
        self.checkpoint = self._next_compaction_point = meta
        staged = [index for index in self._indexes_to_trim if index >= STAGED_INDEX_MIN]
        self._indexes_to_trim, self._swept_dead_indexes, self._sweep_iterator, self._is_sweeping = (
            [],
            [],
            None,
            True,
        )
        if self._machine.is_counting:
            self._machine.count_more()
        self._sweep(meta.index)
        self.trim_staged(staged)
        self._gathered_rows, self._pinned_trims = {}, array("Q")
        self._rewrite = None
        self._machine.take_dead()
        self.cut_changes.clear()
        self._checkpoint_at_bytes = self._compacted_at_bytes = self.applied_bytes
        self._log_positions = [(meta.index, self.applied_bytes)]
        self._is_compaction_requested = self.is_damaged = self.is_rewrite_due = False

    def begin_staging(self) -> range:
        """An empty range that staged blocks may extend. No index comes twice, because its trim may be on its way."""
        start = self._unused_staged_index
        self._unused_staged_index += STAGED_BLOCKS_MAX
        return range(start, start)

    def trim_staged(self, indexes: Sequence[int]) -> None:
        """Nobody will read or install these blocks."""
        if indexes:
            self._indexes_to_trim = sorted([*self._indexes_to_trim, *indexes])
            self._request_turn()

    def detach(self) -> None:
        """The replica is deleted. A cycle with its group would keep the whole state in memory."""
        self._request_turn = lambda: None

    def request(self) -> None:
        """Checkpoint and compact in the next turn. Two requests leave no applied entry in a log without pins."""
        self._is_compaction_requested = True
        self._request_turn()

    def awaits_lagging_follower(self) -> bool:
        """Whether a compaction would take what a member is about to get. A snapshot would close its clients."""
        lead, index = self._raft.leadership, self._next_compaction_point.index
        if lead is None or self._raft.clock.ticks - self._compacted_at_tick >= FOLLOWER_WAIT_TICKS_MAX:
            return False
        return any(each.flow is REPLICATE and each.match_index < index for each in lead.peers)

    def request_checkpoint(self) -> None:
        """Checkpoint in the next turn, without compacting."""
        self._is_checkpoint_requested = True
        self._request_turn()

    def note_damage(self) -> None:
        """A stored row of this replica is damaged, and it is not that of an entry."""
        self.is_damaged = True
        self._request_turn()

    def take_all_rows(self) -> PackedRows:
        """The whole state, for a snapshot that this replica installs itself."""
        return PackedRows.of([(key, row) for key, row in checkpoint.all_rows(self._state) if row is not None])

    def request_rewrite(self) -> None:
        self.is_rewrite_due = True
        self.request_checkpoint()

    def may_hollow(self, as_of: int) -> bool:
        """Whether messages that were dead at this index may leave the disk: no restart, snapshot or backup has them."""
        is_pinned = self.checkpoint_pins or self._pinned_indexes
        return as_of <= self.checkpoint.index and not (is_pinned or self.is_writing)

    def checkpoints_due(self, applied: int) -> int:
        """How many checkpoints the log since the newest one would be worth."""
        by_bytes = (self.applied_bytes - self._checkpoint_at_bytes) // CHECKPOINT_BYTES
        return max(by_bytes, (applied - self.checkpoint.index) // CHECKPOINT_ENTRIES)

    def log_bytes_after(self, index: int, applied: int) -> int:
        """What it costs to keep the applied entries after an index. It may be too high by one checkpoint's worth."""
        _, at_bytes = self._log_positions[self._position_of(index)]
        return self.applied_bytes - at_bytes + ENTRY_OVERHEAD_BYTES * (applied - index)

    def _position_of(self, index: int) -> int:
        return max(bisect_right(self._log_positions, index, key=itemgetter(0)) - 1, 0)

    def gather(self) -> Mapping[bytes, bytes | None]:
        """The rows in which the present state differs from the newest checkpoint. The next one follows soon."""
        self._gathered_rows.update(self._take_changed_rows())
        self.request_checkpoint()
        return self._gathered_rows

    def gather_cut_changes(self) -> None:
        """Give `cut_changes` all rows that have changed. The next checkpoint comes no sooner than it would."""
        is_due = self._machine.is_save_due  # taking the rows clears it
        self._gathered_rows.update(self._take_changed_rows())
        self._is_checkpoint_requested |= is_due or len(self._gathered_rows) >= GATHERED_ROWS_MAX
        self._request_turn()

    def gather_rows_ahead(self, *, is_mid_apply: bool) -> None:
        """Make the next `gather` short. It `is_gathering_rows` while that takes further turns."""
        if is_mid_apply or not self._within_budget(self._gather_in_steps()):
            self.is_gathering_rows = True
            self._request_turn()

    def _within_budget(self, steps: Steps[None]) -> bool:
        """Returns whether the rest is short. If not, the next turn must go on."""
        if not self._budget.may_checkpoint(self._group):
            return False
        self.is_saving = not self._budget.save(self._group, steps)
        return not self.is_saving

    def _gather_in_steps(self) -> Steps[None]:
        while rows := checkpoint.take_some_changed_rows(self._state):
            if self.cut_changes:
                self.cut_changes.note_rows(rows)
            self._gathered_rows.update(rows)
            yield

    def _rewrite_in_steps(self, applied: int) -> Steps[None]:
        """Only a backup's pin lets the group go on meanwhile. Then it begins again."""
        if self._rewrite is None or self._rewrite.applied != applied:
            yield from self._gather_in_steps()
            self._gathered_rows.update(self._take_changed_rows())
            self.cut_changes.clear()  # the state may now be cut into other rows
            self._rewrite = checkpoint.Rewrite(self._state, applied)
        yield from self._rewrite.resume()

    def _take_changed_rows(self) -> list[Row]:
        rows = checkpoint.changed_rows(self._state)
        if self.cut_changes:
            self.cut_changes.note_rows(rows)
        return rows

    def pin_checkpoint(self, reader: object) -> None:
        self.checkpoint_pins.add(reader)

    def pin_entries(self, reader: object, index: int) -> None:
        """Trim no entry up to `index`."""
        self._pinned_indexes[reader] = index

    def unpin_checkpoint(self, reader: object) -> None:
        self.checkpoint_pins.discard(reader)
        self._request_turn()

    def unpin_entries(self, reader: object) -> None:
        self._pinned_indexes.pop(reader, None)
        self._request_turn()

    def check_idle(self, applied: int) -> None:
        """A group that has applied nothing since the last call gets a checkpoint, so a restart replays nothing."""
        # A node that restarts without a majority knows only what it has stored as committed, and checks logins by that.
        bytes_min = 1 if self._group == METADATA_GROUP else IDLE_CHECKPOINT_BYTES_MIN
        self._is_idle = (
            applied == self._applied_at_idle_check
            and self.applied_bytes - self._checkpoint_at_bytes >= bytes_min
        )
        if self._is_idle:
            self._request_turn()
        self._applied_at_idle_check = applied
        if self.cut_changes:
            self.cut_changes.age()

    def compact_if_old(self, applied: int) -> None:
        """A log that grows slowly is compacted by time."""
        is_old = self._raft.clock.ticks - self._compacted_at_tick >= CHECKPOINT_TICKS
        is_large = self.applied_bytes - self._log_positions[0][1] >= QUIET_BYTES_MIN
        if is_old and (is_large or applied - self._first_index() >= QUIET_ENTRIES_MIN):
            self.request()

    def step(self, applied: int, term: int, ts: int, output: GroupOutput) -> None:
        """Add what is due to the write of this turn. Args: applied, term, ts: of the last applied entry."""
        if self._machine.is_counting:
            self._count_live_entries()
        if self.is_gathering_rows:
            if not self._within_budget(self._gather_in_steps()):
                output.goes_on = True
                return
            self.is_gathering_rows = False
        if self.checkpoint_pins or self.is_writing:
            self.is_saving = False
            if self.applied_bytes - self._log_positions[-1][1] >= CHECKPOINT_BYTES:
                self._log_positions.append((applied, self.applied_bytes))
            return
        if self._is_sweeping and not self._indexes_to_trim:
            self._sweep(applied)
        if (
            self._is_compaction_requested
            or self.applied_bytes - self._compacted_at_bytes >= CHECKPOINT_BYTES
            or applied - self._next_compaction_point.index >= CHECKPOINT_ENTRIES
        ):
            if self._prepare_checkpoint(applied, output):
                self._compact(self._write_checkpoint(applied, term, ts, output))
        elif (
            self._is_idle
            or self._is_checkpoint_requested
            or (self._machine.is_save_due and not self._indexes_to_trim)
        ):
            if self._prepare_checkpoint(applied, output):
                self._write_checkpoint(applied, term, ts, output)
                self._find_trims(self._first_index() - 1)
        elif self._indexes_to_trim or (self._pinned_trims and not self._pinned_indexes):
            self._trim(output)

    def _prepare_checkpoint(self, applied: int, output: GroupOutput) -> bool:
        """Whether the rest of a checkpoint fits into this turn. If not, the next turn goes on."""
        steps = self._rewrite_in_steps(applied) if self.is_rewrite_due else self._gather_in_steps()
        if self._within_budget(steps):
            return True
        self._is_checkpoint_requested = output.goes_on = True
        return False

    def on_persisted(self) -> None:
        self.is_writing = False
        self._request_turn()

    def _first_index(self) -> int:
        return self._store.view(self._group).first_index()

    def _count_live_entries(self) -> None:
        if self._budget.try_live_count_step():
            self._machine.count_more()
        if self._machine.is_counting:
            self._request_turn()

    def _sweep(self, applied: int) -> None:
        """Look for more rows whose trims were lost with a process, or with the state that a snapshot has replaced."""
        if self._sweep_iterator is None:
            if self._machine.is_counting:
                return
            self._sweep_iterator = self._store.stored_below(self._group, self._first_index() - 1)
        stored, live = list(islice(self._sweep_iterator, SWEPT_ROWS_MAX)), self._machine.live()
        dead = self._indexes_to_trim if applied == self.checkpoint.index else self._swept_dead_indexes
        dead += [index for index in stored if index not in live]
        self._is_sweeping = len(stored) == SWEPT_ROWS_MAX
        if self._is_sweeping:
            self._request_turn()
        if len(self._swept_dead_indexes) >= (CHECKPOINT_ENTRIES if self._is_sweeping else 1):
            self.request_checkpoint()

    def _trim(self, output: GroupOutput) -> None:
        if not self._indexes_to_trim:  # a few at a time: a backup may have pinned millions
            self._indexes_to_trim = sorted(set(self._pinned_trims[-TRIMS_MAX:]))
            del self._pinned_trims[-TRIMS_MAX:]
        pinned = bisect_right(self._indexes_to_trim, max(self._pinned_indexes.values(), default=0))
        self._pinned_trims.extend(self._indexes_to_trim[:pinned])
        if trims := self._indexes_to_trim[pinned : pinned + TRIMS_MAX]:
            output.ensure_write(self._group).trims = trims
        del self._indexes_to_trim[: pinned + TRIMS_MAX]
        if self._indexes_to_trim or self._pinned_trims or self._is_sweeping or self._machine.is_save_due:
            self._request_turn()

    def _write_checkpoint(self, applied: int, term: int, ts: int, output: GroupOutput) -> GroupWrite:
        write = output.ensure_write(self._group)
        write.checkpoint = self.checkpoint = SnapshotMeta(
            applied, term, ts, self._raft.applied_configuration, self._machine.version
        )
        write.checkpoint_rows = self._take_changed_rows()
        if self._gathered_rows:
            write.checkpoint_rows = list((self._gathered_rows | dict(write.checkpoint_rows)).items())
            self._gathered_rows = {}
        if self._rewrite is not None:
            self._replace_rows(write, self._rewrite.rows)
        write.hard_state = self._raft.hard_state
        self.is_writing, self._is_idle, self._is_checkpoint_requested = True, False, False
        self._checkpoint_at_bytes = self.applied_bytes
        return write

    def _replace_rows(self, write: GroupWrite, rows: list[Row]) -> None:
        """Have a checkpoint write all but the entries again. Its deletions stay for an older release's replay."""
        deletions = [row for row in write.checkpoint_rows if row[1] is None]
        write.checkpoint_rows = [DELETE_ALL_ROWS, *deletions, *rows]
        write.compact_to = self._first_index() - 1
        write.compact_term = self._store.view(self._group).term(write.compact_to)
        self.cut_changes.clear()
        self._rewrite, self.is_damaged, self.is_rewrite_due = None, False, False

    def _compact(self, write: GroupWrite) -> None:
        """Cut the log at the checkpoint before this one, or earlier. Checkpoints of an idle group do not count."""
        previous, self._next_compaction_point = self._next_compaction_point, self.checkpoint
        compacted = self._first_index() - 1
        compact_to = max(compacted, min([previous.index, *self.log_pins.values(), *self._follower_indexes()]))
        if compact_to > compacted:
            write.compact_to = compact_to
            write.compact_term = self._store.view(self._group).term(compact_to)
        del self._log_positions[: self._position_of(compact_to)]
        self._log_positions.append((self.checkpoint.index, self.applied_bytes))
        self._compacted_at_bytes, self._is_compaction_requested = self.applied_bytes, False
        self._compacted_at_tick = self._raft.clock.ticks
        self._find_trims(compact_to)

    def _follower_indexes(self) -> list[int]:
        """How far the followers are for which the log is kept. A requested compaction waits for none."""
        lead = self._raft.leadership
        if lead is None or self._is_compaction_requested:
            return []
        compacted = self._first_index() - 1
        return [
            each.match_index
            for each in lead.peers
            if each.flow is REPLICATE
            or (each.flow is ProgressState.PROBE and each.is_active and each.match_index >= compacted)
            if self.log_bytes_after(each.match_index, self.checkpoint.index) <= FOLLOWER_LAG_BYTES_MAX
        ]

    def _find_trims(self, compact_to: int) -> None:
        """Find the rows that may go once the checkpoint is durable: they are compacted, and have no live message.

        They may not go earlier. A restart or a slow follower begins with the older checkpoint, in which they may be
        live.
        """
        live = self._machine.live()
        dead = {index for index in range(self._first_index(), compact_to + 1) if index not in live}
        died = self._machine.take_dead()
        if self.cut_changes:
            self.cut_changes.note_entries(dead=died)
        dead.update(index for index in died if index <= compact_to)
        self._indexes_to_trim, self._swept_dead_indexes = (
            sorted(dead.union(self._indexes_to_trim, self._swept_dead_indexes)),
            [],
        )
