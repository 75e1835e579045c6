"""The leader's half of a backfill: it rereads the entries of messages whose queue has new settings.

`handlers.reconfigure` has the reason. The leader replicates what it has read by the command `backfill`. A new leader
resumes from what was applied.
"""

from collections.abc import Callable
from typing import NamedTuple

from cluster.interfaces import RepairPending
from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits
from node.broker.queues.handlers.reconfigure import Backfill
from node.broker.queues.machine import QueueMachine

ENTRIES_MAX = 16_384
"""Entries that one command covers. Each command makes all members scan the whole queue."""
KEYS_MAX = 8_192
"""A command ends with the entry that brings it to so many keys: each may become a run, on all members at once."""
READ_BYTES_MAX = 4 << 20
"""Bytes of entries that are read in one tick; one more entry is always read."""


class _Progress(NamedTuple):
    """A backfill that is being read, or was submitted and is not applied yet. `backfill_pending` is as it began."""

    backfill_pending: tuple[int, int]
    request: Backfill
    entry_traits: list[EntryTraits]


class Backfiller:
    """Reads a bounded amount in each tick, so that a backfill does not block the node.

    Args:
        read: returns an entry of a group with live messages; see `cluster.repair.entry_repair.EntryRepair.entry`.
        submit: sends a command into a group.
    """

    def __init__(
        self, read: Callable[[int, int], Entry], submit: Callable[[int, commands.Parts], None]
    ) -> None:
        self._read = read
        self._submit = submit
        self._progress: dict[int, dict[int, _Progress]] = {}  # by group and uid

    def step(self, group: int, machine: QueueMachine) -> None:
        """Read more entries for each queue with a pending backfill, and submit those that are complete.

        This node must lead the group.
        """
        by_uid = self._progress.setdefault(group, {})
        for uid, backfill_pending in machine.backfill_pending.items():
            progress = by_uid.get(uid)
            if progress is None or progress.backfill_pending != backfill_pending:
                progress = _Progress(backfill_pending, machine.to_backfill(uid, ENTRIES_MAX), [])
                progress.request.commands.reverse()  # the oldest is popped first
            elif not progress.request.commands:
                continue  # submitted already
            by_uid[uid] = progress
            if self._read_more(group, progress):
                request = progress.request
                last = progress.entry_traits[-1].index if request.commands else request.last
                request.commands.clear()
                self._submit(group, commands.backfill(uid, request.revision, last, progress.entry_traits))

    def leave(self, group: int) -> None:
        """Another node leads the group now, or it has no pending backfill."""
        self._progress.pop(group, None)

    def _read_more(self, group: int, progress: _Progress) -> bool:
        """Read some more entries; returns whether they are enough for a command."""
        _, request, entry_traits = progress
        left_bytes = READ_BYTES_MAX
        entry = None
        key_count = sum([len(one.keys) for one in entry_traits])
        while request.commands and left_bytes > 0:
            index, command_offset = request.commands[-1]
            if key_count >= KEYS_MAX and index != entry_traits[-1].index:
                return True
            if entry is None or entry.index != index:
                try:
                    entry = self._read(group, index)
                except RepairPending:
                    return False
                except KeyError:
                    request.commands.pop()  # nobody will get these messages
                    continue
                left_bytes -= len(entry.data)
            request.commands.pop()
            entry_traits.append(request.read(entry.data, index, command_offset, entry.ts))
            key_count += len(entry_traits[-1].keys)
        return not request.commands
