"""Replaces compacted entries that are mostly dead by hollow ones, on each replica by itself (ADR 74).

A round chooses entries, takes a census of their live messages, and reads them one by one. Only reading shows how much
of an entry is dead. So reading is rationed, and bytes that are freed pay for more of it: a backlog of full entries
costs little, and the work speeds up with the share of dead bytes. A large entry that streams have just filled is not
read until it loses messages. After queues have moved away, a thorough pass also replaces entries that are mostly live;
see `VacatedSpace`.
"""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import NamedTuple

from cluster.cluster_time import TICK_MS
from cluster.interfaces import DamagedRow, GroupWrite, LogStore, ReadPending
from cluster.multiraft.host import Host
from cluster.replication.group import Group
from cluster.replication.origin import BATCH_BYTES_MAX
from cluster.replication.turn import GroupOutput
from cluster.types import Entry, EntryKind
from node.broker.metadata.machine import MetadataMachine
from node.broker.queues.commands.hollow import hollowed
from node.broker.queues.hollowing.candidates import Candidates
from node.broker.queues.hollowing.census import Census
from node.broker.queues.machine import QueueMachine
from node.broker.queues.moves.states import MoveStates
from node.session.control_loop import ControlLoop

KEPT_PERCENT_MAX = 50
FREED_BYTES_MIN = 256
"""An entry is replaced if it shrinks to that share, and by so much. So all its copies together are smaller than it."""
ROUND_INTERVAL_MS = 1_000
"""How often a shard may begin a round."""
PAUSE_MS_PER_QUEUE = 20
"""A census looks at every queue of its shard. So a shard with many waits for longer: about a thousand times as long."""
FREED_BYTES_PER_PAUSE_MS = 64
"""A round that frees much has been worth its census, and shortens that wait."""
ROUND_MS_MAX = 10_000
"""A round ends when it has read for so long."""
UNWRITTEN_BYTES_MAX = 16 << 20
"""After so many new bytes, a round waits for a checkpoint, and so for the disk."""
TRIM_DELAY_MS = 3_000
"""A dead entry waits so long for a checkpoint, at least. Acks may be too small ever to bring one."""
READ_BYTES_PER_TICK = (1 << 20) * TICK_MS // 1000
"""What a node may read in a tick without freeing anything."""
CREDIT_PER_REPLACED_BYTE = 2
"""What an entry earns that is just dead enough to be replaced. One with more dead bytes earns more."""
READ_CREDIT_BYTES_MAX = 256 << 20
ENTRY_COST_BYTES = 512
"""Charged for each entry, beside its size."""
READ_AHEAD_GAP_MAX = 4
READ_AHEAD_MS_MAX = 300
"""An entry so near behind a pending one is left to the read-ahead for so long. Its own request would cut that short."""
STEP_BYTES_MAX = 8 << 20
STEP_ENTRIES_MAX = 256
STEP_SPANS_MAX = 4_096
STEP_RUNS_MAX = 16_384
"""What one tick reads, copies, or scans."""

THOROUGH_KEPT_PERCENT_MAX = 90
LOW_DISK_KEPT_PERCENT_MAX = 98
"""On a tight disk, the next queue may be unable to move until the last one has freed its space."""
SERIES_GAP_MS = 3_000
"""A series of moves has ended when none was planned for so long."""
DELAY_MS_MAX = 60_000
"""After the last departure. A move that does not get on may wait for this very space."""


class FullScan(NamedTuple):
    """It examines each entry below `stop` once. `vacated_bytes`: what it may find, as far as this process knows."""

    stop: int = 0
    kept_percent_max: int = 0
    vacated_bytes: int = 0


class VacatedSpace:
    """Decides when a replica frees the space of queues that have moved to other shards, or were evicted.

    Queues share their entries, so a move leaves each entry a little dead, and the usual rule of hollowing keeps it. A
    thorough pass rewrites such entries too. It writes several bytes for each that it frees, so one pass serves a whole
    series of moves.

    Nothing is stored. A replica that begins with a tombstone makes a pass, in case one was cut short.
    """

    def __init__(self, machine: QueueMachine, now_ms: int) -> None:
        states = machine.state_of(MoveStates)
        self._machine = machine
        self._needs_initial_scan = self._is_scan_due = bool(states.engine.moved_away_uids)
        self._seen_vacated_bytes = self._vacated_at_last_scan = 0  # values of `_vacated_bytes`
        self._departed_ms = self._last_move_plan_ms = now_ms

    def take_due_scan(self, now_ms: int, *, log: range, is_source: bool, free_bytes: int) -> FullScan | None:
        """The pass that is due now, if any.

        Args:
            log: the applied entries that are not compacted.
            is_source: of a planned move.
            free_bytes: until the disk alarm.
        """
        total_bytes = self._vacated_bytes()
        if total_bytes != self._seen_vacated_bytes:
            self._seen_vacated_bytes, self._departed_ms, self._is_scan_due = total_bytes, now_ms, True
        if is_source:
            self._last_move_plan_ms = now_ms
        due_ms = min(
            max(self._last_move_plan_ms, self._departed_ms) + SERIES_GAP_MS, self._departed_ms + DELAY_MS_MAX
        )
        if not self._is_scan_due or now_ms < due_ms:
            return None
        self._is_scan_due = False
        vacated_bytes, kept_bytes = (
            total_bytes - self._vacated_at_last_scan,
            sum(self._machine.stored_bytes_by_uid().values()),
        )
        if 100 * vacated_bytes < kept_bytes and not self._needs_initial_scan:
            return None  # not worth reading all the rest yet
        self._vacated_at_last_scan, self._needs_initial_scan = total_bytes, False
        percent = LOW_DISK_KEPT_PERCENT_MAX if free_bytes < 2 * vacated_bytes else THOROUGH_KEPT_PERCENT_MAX
        return FullScan(log.stop if vacated_bytes else log.start, percent, vacated_bytes)

    def _vacated_bytes(self) -> int:
        states = self._machine.state_of(MoveStates)
        return states.vacated_bytes + states.engine.evicted_bytes


@dataclass(slots=True)
class _CompactionRound:
    """`census` has what was live after the entry `as_of`. `hollowed_entries` waits for a checkpoint from then on."""

    as_of: int
    uses: dict[int, int]
    census: Census
    unread: deque[int]
    thorough: set[int]  # the entries that the thorough pass has yet to examine
    ends_ms: int = 0
    awaited: tuple[int, int] = (0, 0)  # the first unread entry, and since when
    # Each with the bytes that it frees.
    hollowed_entries: list[tuple[Entry, int]] = field(default_factory=list)
    unwritten_bytes: int = 0


@dataclass(slots=True)
class _Replica:
    """`stop`: where the log began `ROUND_INTERVAL_MS` ago, at most.

    What was compacted since then mostly dies by itself.
    """

    group: Group
    machine: QueueMachine
    installs: int
    vacated: VacatedSpace
    thorough: FullScan = field(default_factory=FullScan)
    candidates: Candidates = field(default_factory=Candidates)
    round: _CompactionRound | None = None
    stop: int = 0
    credit_bytes: int = 0
    paused_until_ms: int = 0
    checkpoint: int = 0  # its index at `trim_checked_ms`
    trim_checked_ms: int = 0

    def add_credit(self, size_bytes: int) -> None:
        self.credit_bytes += max(0, min(size_bytes, READ_CREDIT_BYTES_MAX - self.credit_bytes))


class Hollower(ControlLoop):
    """Works on one shard in each tick. The counts of bytes are for the metrics."""

    is_critical = True  # it rewrites the storage

    def __init__(
        self, host: Host, store: LogStore, metadata: MetadataMachine, free_bytes: Callable[[], int]
    ) -> None:
        self._metadata = metadata
        self._free_bytes = free_bytes
        self._groups = host.groups
        self._store = store
        self._clock = host.clock
        self._write = host.open.write
        self._replicas: dict[int, _Replica] = {}
        self._replicas_with_work: deque[_Replica] = deque()
        self._replicas_refreshed_ms = 0
        self.read_bytes = self.freed_bytes = 0

    def tick(self) -> bool:
        if self._clock.now_ms - self._replicas_refreshed_ms >= ROUND_INTERVAL_MS:
            self._refresh_replicas()
        if not self._replicas_with_work or self._store.is_full:
            return False
        replica = self._replicas_with_work.popleft()
        if not self._is_current(replica):
            return False
        if replica.group.is_mid_apply:
            self._replicas_with_work.append(replica)
            return False
        if replica.round is None:
            replica.round = self._begin_round(replica)
        read_bytes, freed_bytes = self.read_bytes, self.freed_bytes
        if replica.round is None or not self._step(replica, replica.round):
            replica.round = None
        elif self.read_bytes > read_bytes and replica.round.hollowed_entries:
            self._replicas_with_work.appendleft(replica)  # or its pace would fall with the number of shards
        else:
            self._replicas_with_work.append(replica)
        is_thorough = replica.round is not None and bool(replica.round.thorough)
        return self.freed_bytes > freed_bytes or (is_thorough and replica.credit_bytes > STEP_BYTES_MAX)

    def _refresh_replicas(self) -> None:
        self._replicas_refreshed_ms = self._clock.now_ms
        self._replicas = {gid: each for gid, each in self._replicas.items() if self._is_current(each)}
        active = {each.group for each in self._replicas_with_work}
        sources = {plan.source for plan in self._metadata.moves.plans.values()}
        for gid, group in self._groups.items():
            machine = group.machine
            if isinstance(machine, QueueMachine):
                if gid not in self._replicas:
                    vacated = VacatedSpace(machine, self._clock.now_ms)
                    self._replicas[gid] = _Replica(group, machine, group.installs, vacated)
                replica = self._replicas[gid]
                replica.candidates.mark_examined(machine.stream_share.take_filled_entries())
                if not group.installing:
                    self._scan_if_vacated(replica, is_source=gid in sources)
                    self._request_trim_checkpoint(replica)
                stop, replica.stop = replica.stop, group.raft.log.first_index
                if replica.candidates.advance(applied=group.applied, stop=stop) and group not in active:
                    self._replicas_with_work.append(replica)

    def _scan_if_vacated(self, replica: _Replica, *, is_source: bool) -> None:
        log = range(replica.group.raft.log.first_index, replica.group.applied + 1)
        due = replica.vacated.take_due_scan(
            self._clock.now_ms, log=log, is_source=is_source, free_bytes=self._free_bytes()
        )
        if due is not None:
            replica.thorough, replica.candidates, replica.round = due, Candidates(), None
            # In advance, or the full entries of other queues would hold the pass up.
            replica.credit_bytes += _credit_for(due.vacated_bytes, KEPT_PERCENT_MAX)
        if log.start < replica.thorough.stop:
            replica.group.compact_soon()

    def _request_trim_checkpoint(self, replica: _Replica) -> None:
        if self._clock.now_ms - replica.trim_checked_ms < TRIM_DELAY_MS:
            return
        compactor, dead = replica.group.compactor, replica.machine.live().dead
        is_overdue = replica.checkpoint == compactor.checkpoint.index
        if is_overdue and dead and min(dead) < replica.group.raft.log.first_index:
            compactor.request_checkpoint()
        replica.checkpoint, replica.trim_checked_ms = compactor.checkpoint.index, self._clock.now_ms

    def _is_current(self, replica: _Replica) -> bool:
        group = replica.group
        return (
            self._groups.get(group.id) is group
            and group.installs == replica.installs
            and not group.installing
        )

    def _begin_round(self, replica: _Replica) -> _CompactionRound | None:
        if self._clock.now_ms < replica.paused_until_ms or replica.machine.is_counting:
            return None
        uses = replica.candidates.choose(replica.machine.live())
        if pinned := replica.machine.state_of(MoveStates).incoming.pinned_among(uses):
            replica.candidates.mark_examined({index: uses.pop(index) for index in pinned})
        if not uses:
            return None
        census = Census(replica.machine.stored_queues(), uses)
        thorough = replica.candidates.never_examined([each for each in uses if each < replica.thorough.stop])
        if not thorough:
            replica.credit_bytes = min(replica.credit_bytes, READ_CREDIT_BYTES_MAX)
        return _CompactionRound(replica.group.applied, uses, census, deque(uses), thorough)

    def _step(self, replica: _Replica, work: _CompactionRound) -> bool:
        """Returns whether the round goes on."""
        if work.census.unvisited:
            work.census.visit(replica.machine.stored_queues(), STEP_RUNS_MAX)
            work.as_of = replica.group.applied
            replica.paused_until_ms = (
                self._clock.now_ms + PAUSE_MS_PER_QUEUE * work.census.cost - ROUND_INTERVAL_MS
            )
        if work.census.unvisited or not work.census.scan(STEP_RUNS_MAX):
            return True
        if work.hollowed_entries:
            if not replica.group.compactor.may_hollow(work.as_of):
                return True
            self._replace(replica, work)
        work.ends_ms = work.ends_ms or self._clock.now_ms + ROUND_MS_MAX
        if self._clock.now_ms >= work.ends_ms:
            return False
        if work.unwritten_bytes >= UNWRITTEN_BYTES_MAX:
            work.unwritten_bytes = 0
        replica.add_credit(READ_BYTES_PER_TICK)
        self._read_more(replica, work)
        return bool(work.unread or work.hollowed_entries)

    def _read_more(self, replica: _Replica, work: _CompactionRound) -> None:
        live, until_bytes = replica.machine.live(), self.read_bytes + STEP_BYTES_MAX
        examined: dict[int, int] = {}
        pending: list[int] = []  # requested together, or a cold store would give one entry a tick
        spans_left = STEP_SPANS_MAX
        if work.unread and work.unread[0] != work.awaited[0]:
            work.awaited = (work.unread[0], self._clock.now_ms)
        is_patient = self._clock.now_ms - work.awaited[1] < READ_AHEAD_MS_MAX
        for _ in range(min(STEP_ENTRIES_MAX, len(work.unread))):
            pending_bytes = len(pending) * BATCH_BYTES_MAX
            if pending_bytes >= min(replica.credit_bytes, STEP_BYTES_MAX) or self.read_bytes >= until_bytes:
                break
            index = work.unread.popleft()
            if pending and is_patient and 0 < index - pending[-1] <= READ_AHEAD_GAP_MAX:
                pending.append(index)
                continue
            try:
                entry = self._store.entry_nowait(replica.group.id, index) if index in live else None
            except ReadPending:
                pending.append(index)
                continue
            except KeyError, DamagedRow:
                entry = None  # whoever needs its messages has it repaired
            if entry is not None:
                spans_left -= self._try_hollow_entry(replica, work, entry)
            examined[index] = work.uses[index]
            if spans_left <= 0:
                break
        work.unread.extendleft(reversed(pending))
        replica.candidates.mark_examined(examined)

    def _try_hollow_entry(self, replica: _Replica, work: _CompactionRound, entry: Entry) -> int:
        """Returns how many spans it has handled."""
        size_bytes = len(entry.data)
        self.read_bytes += size_bytes
        replica.credit_bytes -= size_bytes + ENTRY_COST_BYTES
        spans = work.census.spans(entry.index) if size_bytes > FREED_BYTES_MIN else None
        if not spans:
            return 0
        percent = replica.thorough.kept_percent_max if entry.index in work.thorough else KEPT_PERCENT_MAX
        bytes_max = min(size_bytes * percent // 100, size_bytes - FREED_BYTES_MIN)
        if (data := hollowed(entry.data, spans, as_of=work.as_of, bytes_max=bytes_max)) is not None:
            if not work.unwritten_bytes:
                replica.group.compactor.request_checkpoint()
            work.hollowed_entries.append(
                (entry._replace(kind=EntryKind.HOLLOW, data=data), size_bytes - len(data))
            )
            work.unwritten_bytes += len(data)
            replica.add_credit(_credit_for(size_bytes - len(data), percent))
        return len(spans)

    def _replace(self, replica: _Replica, work: _CompactionRound) -> None:
        live, write = replica.machine.live(), GroupWrite(replica.group.id)
        for entry, freed_bytes in work.hollowed_entries:
            if entry.index in live:  # otherwise it may be trimmed already, and the row would stay
                write.live_rows.append(entry)
                write.replaced += (entry.index,)
                self.freed_bytes += freed_bytes
                replica.paused_until_ms -= freed_bytes // FREED_BYTES_PER_PAUSE_MS
        work.hollowed_entries = []
        if write.live_rows:
            replica.group.compactor.cut_changes.note_entries(hollowed=write.replaced)
            self._write(replica.group, GroupOutput(write=write))


def _credit_for(freed_bytes: int, kept_percent_max: int) -> int:
    return CREDIT_PER_REPLACED_BYTE * freed_bytes * 100 // max(100 - kept_percent_max, 1)
