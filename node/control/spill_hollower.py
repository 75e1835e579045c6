"""Takes the dead messages out of spilled entries, as hollower.py does for a shard, and with the same ration of reads.

An entry has all that one turn has brought for the node's transient queues. So the small messages of a stalled
subscriber would keep the large ones of all others on the disk.
"""

from collections.abc import Iterator
from itertools import groupby

from cluster.cluster_time import Clock
from cluster.interfaces import ReadPending
from cluster.replication.spill import PAGE_BYTES, SpilledEntries
from cluster.types import Entry
from node.broker.queues.commands.hollow import hollowed
from node.broker.queues.hollowing.candidates import Candidates
from node.broker.queues.hollowing.census import Census
from node.broker.queues.machine import QueueMachine
from node.control import hollower


class SpillHollower:
    """Works in rounds: it chooses entries, takes a census of their live messages, and reads them by segment."""

    def __init__(self, spilled: SpilledEntries, machine: QueueMachine, clock: Clock) -> None:
        self._spilled = spilled
        self._machine = machine
        self._clock = clock
        self.forget()

    def forget(self) -> None:
        """Drop all that it knows, because no entry is spilled any more."""
        self._candidates = Candidates()
        self._credit_bytes = self._paused_until_ms = self._step_bytes = 0
        self._awaits_read = self._has_freed = False
        self._round: Iterator[bool] | None = None  # it yields whether it awaits a read

    def begin_round(self) -> None:
        """Call this about once a second while there are spilled entries."""
        machine, stop = self._machine, self._spilled.last_index + 1
        if self._round is not None or self._clock.now_ms < self._paused_until_ms or machine.is_counting:
            return
        if self._candidates.advance(applied=machine.changes, stop=stop):
            self._round = self._examine()

    def step(self) -> bool:
        """Do the work of a tick, while no entry is being applied. Returns whether it has freed space since the last."""
        if self._round is not None:
            self._add_credit(hollower.READ_BYTES_PER_TICK)
            self._step_bytes, self._awaits_read = 0, True
            self.resume_after_read()
        has_freed, self._has_freed = self._has_freed, False
        return has_freed

    def resume_after_read(self) -> None:
        """Go on with the work of this tick, if a read has interrupted it. Not while an entry is being applied."""
        if self._round is not None and self._awaits_read:
            steps, self._round = self._round, None
            if (awaits_read := next(steps, None)) is not None:
                self._round, self._awaits_read = steps, awaits_read

    def _add_credit(self, size_bytes: int) -> None:
        self._credit_bytes = min(self._credit_bytes + size_bytes, hollower.READ_CREDIT_BYTES_MAX)

    def _examine(self) -> Iterator[bool]:
        machine = self._machine
        if machine.is_counting or not (uses := self._candidates.choose(machine.live())):
            return
        census = Census(machine.stored_queues(), uses)
        while census.unvisited:
            census.visit(machine.stored_queues(), hollower.STEP_RUNS_MAX)
            yield False
        self._paused_until_ms = self._clock.now_ms + hollower.PAUSE_MS_PER_QUEUE * census.cost
        while not census.scan(hollower.STEP_RUNS_MAX):
            yield False
        for indexes in [list(each) for _, each in groupby(sorted(uses), self._spilled.segment_of)]:
            yield from self._hollow_segment(census, indexes)
            self._candidates.mark_examined({index: uses[index] for index in indexes})

    def _hollow_segment(self, census: Census, indexes: list[int]) -> Iterator[bool]:
        replacements: dict[int, Entry] = {}
        freed_bytes = at = 0
        while at < len(indexes):
            if self._credit_bytes <= 0 or self._step_bytes >= hollower.STEP_BYTES_MAX:
                yield False
                continue
            try:
                freed_bytes += self._try_entry(census, indexes[at], replacements)
            except ReadPending:
                yield True
            else:
                at += 1
        while freed_bytes >= PAGE_BYTES:
            try:
                self._spilled.rewrite(self._spilled.segment_of(max(replacements)), replacements)
            except ReadPending:
                yield True
            else:
                self._add_credit(2 * hollower.CREDIT_PER_REPLACED_BYTE * freed_bytes)
                self._paused_until_ms -= freed_bytes // hollower.FREED_BYTES_PER_PAUSE_MS
                self._has_freed = True
                return

    def _try_entry(self, census: Census, index: int, replacements: dict[int, Entry]) -> int:
        """Add the hollow form of an entry if that is much smaller. Returns the bytes saved. Raises ReadPending."""
        try:
            entry = self._spilled.read(index)
        except KeyError:  # it has died meanwhile, or is damaged
            return 0
        size_bytes = len(entry.data)
        self._credit_bytes -= size_bytes + hollower.ENTRY_COST_BYTES
        self._step_bytes += max(size_bytes, hollower.STEP_BYTES_MAX // hollower.STEP_ENTRIES_MAX)
        bytes_max = min(size_bytes * hollower.KEPT_PERCENT_MAX // 100, size_bytes - hollower.FREED_BYTES_MIN)
        spans = census.spans(index) if bytes_max > 0 else None
        if not spans or (data := hollowed(entry.data, spans, as_of=index, bytes_max=bytes_max)) is None:
            return 0
        replacements[index] = entry._replace(data=data)
        return size_bytes - len(data)
