"""Replaces compacted entries that are mostly dead by hollow ones, on each replica by itself (ADR 74).

A round chooses entries, takes a census of their live messages, and reads them one by one. Only reading shows how much
of an entry is dead. So reading is rationed, and bytes that are freed pay for more of it: a backlog of full entries
costs little, and the work speeds up with the share of dead bytes.
"""

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from cluster.cluster_time import TICK_MS, Clock
from cluster.interfaces import DamagedRow, GroupWrite, LogStore, ReadPending
from cluster.replication.group import Group
from cluster.replication.origin import BATCH_BYTES_MAX
from cluster.replication.turn import GroupOutput
from cluster.types import Entry, EntryKind
from node.broker.queues.commands.hollow import hollowed
from node.broker.queues.hollowing.candidates import Candidates
from node.broker.queues.hollowing.census import Census
from node.broker.queues.machine import QueueMachine
from node.broker.version import Behaviour

KEPT_PERCENT_MAX = 50
FREED_BYTES_MIN = 256
"""An entry is replaced if it shrinks to that share, and by so much. So all its copies together are smaller than it."""
ROUND_MS = 1_000
"""How often a shard may begin a round."""
REST_MS_PER_QUEUE = 20
"""A census looks at every queue of its shard. So a shard with many waits for longer: about a thousand times as long."""
FREED_BYTES_PER_REST_MS = 64
"""A round that frees much has been worth its census, and shortens that wait."""
ROUND_MS_MAX = 10_000
ROUND_BYTES_MAX = 16 << 20
"""A round ends when it has read for so long, or made so much. The next one waits for the disk."""
ALLOWANCE_BYTES = (1 << 20) * TICK_MS // 1000
"""What a node may read in a tick without freeing anything."""
CREDIT_PER_FREED_BYTE = 4
CREDIT_BYTES_MAX = 256 << 20
ENTRY_COST_BYTES = 512
"""Charged for each entry, beside its size."""
STEP_BYTES_MAX = 8 << 20
STEP_ENTRIES_MAX = 256
STEP_RUNS_MAX = 16_384
"""What one tick reads, or scans."""


@dataclass(slots=True)
class _Round:
    """`census` has what was live after the entry `as_of`. `made` waits for a checkpoint from then on."""

    as_of: int
    uses: dict[int, int]
    census: Census
    unread: deque[int]
    ends_ms: int = 0
    made: list[tuple[Entry, int]] = field(default_factory=list)  # each with the bytes that it frees
    made_bytes: int = 0


@dataclass(slots=True)
class _Replica:
    """`stop`: where the log began `ROUND_MS` ago, at most. What was compacted since then mostly dies by itself."""

    group: Group
    machine: QueueMachine
    installs: int
    candidates: Candidates = field(default_factory=Candidates)
    round: _Round | None = None
    stop: int = 0
    credit_bytes: int = 0
    rests_until_ms: int = 0


class Hollower:
    """Works on one shard in each tick. `write` is `OpenTurn.write`; the counts of bytes are for the metrics."""

    def __init__(
        self,
        groups: Mapping[int, Group],
        store: LogStore,
        clock: Clock,
        *,
        write: Callable[[Group, GroupOutput], None],
    ) -> None:
        self._groups = groups
        self._store = store
        self._clock = clock
        self._write = write
        self._replicas: dict[int, _Replica] = {}
        self._active: deque[_Replica] = deque()
        self._listed_ms = 0
        self.read_bytes = self.freed_bytes = 0

    def tick(self) -> None:
        if self._clock.now_ms - self._listed_ms >= ROUND_MS:
            self._list_replicas()
        if not self._active or self._store.is_full:
            return
        replica = self._active.popleft()
        if not self._is_current(replica):
            return
        if replica.group.is_amid_entry:
            self._active.append(replica)
            return
        if replica.round is None:
            replica.round = self._begin(replica)
        read_bytes = self.read_bytes
        if replica.round is None or not self._step(replica, replica.round):
            replica.round = None
        elif self.read_bytes > read_bytes and replica.round.made:
            self._active.appendleft(replica)  # or its pace would fall with the number of shards
        else:
            self._active.append(replica)

    def _list_replicas(self) -> None:
        self._listed_ms = self._clock.now_ms
        self._replicas = {gid: each for gid, each in self._replicas.items() if self._is_current(each)}
        active = {each.group for each in self._active}
        for gid, group in self._groups.items():
            machine = group.machine
            if isinstance(machine, QueueMachine) and machine.version >= Behaviour.RELEASE_0_5:
                if gid not in self._replicas:
                    self._replicas[gid] = _Replica(group, machine, group.installs)
                replica = self._replicas[gid]
                stop, replica.stop = replica.stop, group.raft.log.first_index
                if replica.candidates.advance(applied=group.applied, stop=stop) and group not in active:
                    self._active.append(replica)

    def _is_current(self, replica: _Replica) -> bool:
        group = replica.group
        return (
            self._groups.get(group.id) is group
            and group.installs == replica.installs
            and not group.installing
        )

    def _begin(self, replica: _Replica) -> _Round | None:
        if self._clock.now_ms < replica.rests_until_ms or replica.machine.is_counting:
            return None
        uses = replica.candidates.choose(replica.machine.live())
        if not uses:
            return None
        return _Round(replica.group.applied, uses, Census(replica.machine.stored_queues(), uses), deque(uses))

    def _step(self, replica: _Replica, work: _Round) -> bool:
        """Returns whether the round goes on."""
        if work.census.unvisited:
            work.census.visit(replica.machine.stored_queues(), STEP_RUNS_MAX)
            work.as_of = replica.group.applied
            replica.rests_until_ms = self._clock.now_ms + REST_MS_PER_QUEUE * work.census.cost - ROUND_MS
        if work.census.unvisited or not work.census.scan(STEP_RUNS_MAX):
            return True
        if work.made:
            if not replica.group.compactor.may_hollow(work.as_of):
                return True
            self._replace(replica, work)
        work.ends_ms = work.ends_ms or self._clock.now_ms + ROUND_MS_MAX
        if self._clock.now_ms >= work.ends_ms or work.made_bytes >= ROUND_BYTES_MAX:
            return False
        replica.credit_bytes = min(replica.credit_bytes + ALLOWANCE_BYTES, CREDIT_BYTES_MAX)
        self._read_more(replica, work)
        return bool(work.unread or work.made)

    def _read_more(self, replica: _Replica, work: _Round) -> None:
        live, until_bytes = replica.machine.live(), self.read_bytes + STEP_BYTES_MAX
        examined: dict[int, int] = {}
        pending: list[int] = []  # requested together, or a cold store would give one entry a tick
        for _ in range(min(STEP_ENTRIES_MAX, len(work.unread))):
            pending_bytes = len(pending) * BATCH_BYTES_MAX
            if pending_bytes >= min(replica.credit_bytes, STEP_BYTES_MAX) or self.read_bytes >= until_bytes:
                break
            index = work.unread.popleft()
            try:
                entry = self._store.entry_nowait(replica.group.id, index) if index in live else None
            except ReadPending:
                pending.append(index)
                continue
            except (KeyError, DamagedRow):
                entry = None  # whoever needs its messages has it repaired
            if entry is not None:
                self._examine(replica, work, entry)
            examined[index] = work.uses[index]
        work.unread.extendleft(reversed(pending))
        replica.candidates.mark_examined(examined)

    def _examine(self, replica: _Replica, work: _Round, entry: Entry) -> None:
        size_bytes = len(entry.data)
        self.read_bytes += size_bytes
        replica.credit_bytes -= size_bytes + ENTRY_COST_BYTES
        spans = work.census.spans(entry.index) if size_bytes > FREED_BYTES_MIN else None
        bytes_max = min(size_bytes * KEPT_PERCENT_MAX // 100, size_bytes - FREED_BYTES_MIN)
        data = hollowed(entry.data, spans, as_of=work.as_of, bytes_max=bytes_max) if spans else None
        if data is None:
            return
        if not work.made_bytes:
            replica.group.compactor.request_checkpoint()
        work.made.append((entry._replace(kind=EntryKind.HOLLOW, data=data), size_bytes - len(data)))
        work.made_bytes += len(data)
        replica.credit_bytes += CREDIT_PER_FREED_BYTE * (size_bytes - len(data))

    def _replace(self, replica: _Replica, work: _Round) -> None:
        live, write = replica.machine.live(), GroupWrite(replica.group.id)
        for entry, freed_bytes in work.made:
            if entry.index in live:  # otherwise it may be trimmed already, and the row would stay
                write.live_rows.append(entry)
                write.replaced += (entry.index,)
                self.freed_bytes += freed_bytes
                replica.rests_until_ms -= freed_bytes // FREED_BYTES_PER_REST_MS
        work.made = []
        if write.live_rows:
            replica.group.compactor.marks.note_entries(hollowed=write.replaced)
            self._write(replica.group, GroupOutput(write=write))
