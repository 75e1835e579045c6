"""The leader's half of a backfill: it rereads the entries of messages whose queue has new settings.

`handlers.reconfigure` has the reason. The leader replicates what it has read by the command `backfill`. A new leader
resumes from what was applied.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from operator import ne

from cluster.interfaces import RepairPending
from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits
from node.broker.queues.handlers import reconfigure
from node.broker.queues.machine import QueueMachine

ENTRIES_MAX = 16_384
"""Entries that one command covers."""
READ_BYTES_MAX = 4 << 20
"""Bytes of entries that are read in one tick; one more entry is always read."""
QUEUE_COST = 32
"""A command for one more queue is as much work as so many runs."""
RESUBMIT_STEPS = 200
"""A command that has had no effect after so many steps is made again: a former leader's late one may have undone it."""
_SIZES_PER_COST = 16


@dataclass(slots=True)
class _Progress:
    """A backfill that is being read, or was submitted and is not applied yet. `backfill_pending` is as it began.

    Attributes:
        part_count: about how many runs `entry_traits` can cut the messages into.
        submitted_at: the number of the step. 0: it is being read.
    """

    backfill_pending: tuple[int, int]
    request: reconfigure.Backfill
    entry_traits: list[EntryTraits] = field(default_factory=list)
    part_count: int = 0
    submitted_at: int = 0

    @property
    def cost(self) -> int:
        """The work of its command, in runs."""
        return QUEUE_COST + max(self.request.run_count, self.part_count)


class Backfiller:
    """In one tick it submits about `reconfigure.RUNS_MAX` runs, for all queues together, so that no replica pauses.

    Args:
        read: returns an entry of a group with live messages; see `cluster.repair.entry_repair.EntryRepair.entry`.
        submit: sends a command into a group.
    """

    def __init__(
        self, read: Callable[[int, int], Entry], submit: Callable[[int, commands.Parts], None]
    ) -> None:
        self._read = read
        self._submit = submit
        self._progress: dict[tuple[int, int], _Progress] = {}  # by group and uid
        self._waiting: dict[tuple[int, int], None] = {}  # the next one to be served first
        self._steps = self._left_bytes = 0

    def step(self, machines: Mapping[int, QueueMachine]) -> None:
        """Serve the queues in turn. `machines`: by group, those with a pending backfill that this node leads."""
        if not (machines or self._waiting):
            return
        pending = {
            (group, uid): span
            for group, each in machines.items()
            for uid, span in each.backfill_pending.items()
        }
        self._steps += 1
        self._progress = {
            key: one
            for key, one in self._progress.items()
            if pending.get(key) == one.backfill_pending
            and not 0 < one.submitted_at < self._steps - RESUBMIT_STEPS
        }
        self._waiting = {key: None for key in self._waiting if key in pending} | dict.fromkeys(pending)
        self._left_bytes = READ_BYTES_MAX
        # Commands that are not applied yet count, or a slow group would apply those of many ticks at once.
        budget = reconfigure.RUNS_MAX - sum([one.cost for one in self._progress.values() if one.submitted_at])
        for key in list(self._waiting):
            if budget <= 0 or self._left_bytes <= 0:
                break
            group, uid = key
            if (progress := self._progress.get(key)) is None:
                request = machines[group].to_backfill(uid, ENTRIES_MAX)
                request.commands.reverse()  # the oldest is popped first
                progress = self._progress[key] = _Progress(pending[key], request)
            elif progress.submitted_at:
                continue
            if self._read_more(group, progress):
                self._finish(group, uid, progress)
            budget -= progress.cost
            self._waiting[key] = self._waiting.pop(key)

    def _finish(self, group: int, uid: int, progress: _Progress) -> None:
        request = progress.request
        last = progress.entry_traits[-1].index if request.commands else request.last
        self._submit(group, commands.backfill(uid, request.revision, last, progress.entry_traits))
        progress.submitted_at = self._steps

    def _read_more(self, group: int, progress: _Progress) -> bool:
        """Read some more entries; returns whether they are enough for a command."""
        request, entry_traits = progress.request, progress.entry_traits
        parts_max = max(reconfigure.RUNS_MAX, request.run_count)
        entry = None
        while request.commands:
            index, command_offset = request.commands[-1]
            if progress.part_count >= parts_max and index != entry_traits[-1].index:
                return True
            if entry is None or entry.index != index:
                if self._left_bytes <= 0:
                    return False
                try:
                    entry = self._read(group, index)
                except RepairPending:
                    return False
                except KeyError:
                    request.commands.pop()  # nobody will get these messages
                    continue
                self._left_bytes -= len(entry.data)
            request.commands.pop()
            entry_traits.append(request.read(entry.data, index, command_offset, entry.ts))
            progress.part_count += _part_count(entry_traits[-1])
        return True


def _part_count(traits: EntryTraits) -> int:
    """Each key or time may make a run of its own, and so does each size that differs from the one before."""
    sizes = traits.sizes
    by_size: int = max(sum(map(ne, sizes, sizes[1:])), len(sizes) // _SIZES_PER_COST)
    return max(len(traits.keys), len(traits.times[0]) if traits.times else 0, by_size)
