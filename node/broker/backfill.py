"""Reads the entries of messages again whose queue has new settings. The leader of the queue's shard does it.

`handlers.reconfigure` says why. The leader puts what it has read into the command `backfill`, which every
member applies. After a change of leader, the new leader goes on from what was applied.
"""

from collections.abc import Callable
from typing import NamedTuple

from cluster.ports import RepairPending
from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.commands import EntryTraits
from node.broker.queues.handlers.reconfigure import Backfill
from node.broker.queues.machine import QueueMachine

ENTRIES_MAX = 16_384
"""Entries of which one command tells. Each command has all members go through the whole queue."""
READ_BYTES_MAX = 4 << 20
"""Bytes of entries that are read in one tick; one more entry is always read."""


class _Reading(NamedTuple):
    """What is read for a queue, or was told and is not applied yet. Args: unreviewed: of the queue, as it began."""

    backfill_pending: tuple[int, int]
    wanted: Backfill
    facts: list[EntryTraits]


class Backfiller:
    """See the module.

    Args:
        read: returns an entry of a group with live messages; see `cluster.repair.entry_repair.EntryRepair.entry`.
        submit: sends a command into a group.
    """

    def __init__(
        self, read: Callable[[int, int], Entry], submit: Callable[[int, commands.Parts], None]
    ) -> None:
        self._read = read
        self._submit = submit
        self._readings: dict[int, dict[int, _Reading]] = {}  # by group and uid

    def step(self, group: int, machine: QueueMachine) -> None:
        """Read more entries for each queue of the group that needs a review. This node must lead the group.

        When all entries for one review are read, the review is sent to the group.
        """
        readings = self._readings.setdefault(group, {})
        for uid, backfill_pending in machine.backfill_pending.items():
            reading = readings.get(uid)
            if reading is None or reading.backfill_pending != backfill_pending:
                reading = _Reading(backfill_pending, machine.to_backfill(uid, ENTRIES_MAX), [])
            elif not reading.wanted.commands:
                continue  # it was told
            readings[uid] = reading
            if self._read_on(group, reading):
                wanted = reading.wanted
                self._submit(group, commands.backfill(uid, wanted.revision, wanted.last, reading.facts))

    def leave(self, group: int) -> None:
        """Another node leads the group now, or nothing in it is unreviewed."""
        self._readings.pop(group, None)

    def _read_on(self, group: int, reading: _Reading) -> bool:
        """Read some more entries; returns whether all are read."""
        _, wanted, facts = reading
        left_bytes = READ_BYTES_MAX
        entry = None
        while wanted.commands and left_bytes > 0:
            index, command_offset = wanted.commands[-1]
            if entry is None or entry.index != index:
                try:
                    entry = self._read(group, index)
                except RepairPending:
                    return False
                except KeyError:
                    wanted.commands.pop()  # nobody will get these messages
                    continue
                left_bytes -= len(entry.data)
            wanted.commands.pop()
            facts.append(
                commands.read_traits(entry.data, index, command_offset, entry.ts, has_sizes=wanted.has_sizes)
            )
        return not wanted.commands
