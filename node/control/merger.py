"""The leader's half of merging: it reads the messages of a stream's small entries, and submits copies.

`queues.streams.merging` has the reason. A new leader resumes from what was applied.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Final

from cluster.interfaces import Pipeline, RepairPending
from cluster.types import Entry
from node.broker.queues import commands
from node.broker.queues.machine import QueueMachine
from node.broker.queues.state.history import Extent
from node.broker.queues.streams.commands import merge, skip_merge
from node.broker.queues.streams.merging import next_window

IN_FLIGHT_MAX: Final = 4
"""Merges of one group that are submitted and not applied."""
COPY_BYTES_MAX: Final = 1 << 20
"""A merge ends early with so many bytes. The machine has weighed only the bodies, and headers may be large."""
READ_BYTES_MAX: Final = 4 << 20
"""Bytes of entries that one step reads; one more entry is always read."""


@dataclass(slots=True)
class _Copy:
    uid: int
    extents: list[Extent]
    records: list[bytes] = field(default_factory=list)  # of the first extents
    size_bytes: int = 0


class Merger:
    """Copies one window of a group at a time. See `Backfiller` for the arguments."""

    def __init__(
        self, read: Callable[[int, int], Entry], submit: Callable[[int, commands.Parts], None]
    ) -> None:
        self._read = read
        self._submit = submit
        self._copies: dict[int, _Copy] = {}  # by group
        self._last_uids: dict[int, int] = {}  # by group: its streams take turns
        self._in_flight: dict[int, dict[int, tuple[int, int]]] = {}  # by group and uid: epoch, command number

    @property
    def is_busy(self) -> bool:
        return bool(self._copies)

    def step(self, group: int, machine: QueueMachine, uids: Iterable[int], origin: Pipeline) -> None:
        """Go on with the streams in which a merge is due. This node must lead the group."""
        in_flight = self._in_flight[group] = {
            uid: (epoch, number)
            for uid, (epoch, number) in self._in_flight.get(group, {}).items()
            if epoch == origin.epoch and number > origin.applied
        }
        copy = self._copies.pop(group, None)
        if copy is None:
            due, last = [uid for uid in uids if uid not in in_flight], self._last_uids.get(group, 0)
            uid = min(due, key=lambda uid: (uid <= last, uid), default=0)
            if len(in_flight) >= IN_FLIGHT_MAX or (stream := machine.stream(uid)) is None:
                return
            self._last_uids[group] = uid
            copy = _Copy(uid, next_window(stream)[0])
        if command := self._read_more(group, copy):
            self._submit(group, command)
            in_flight[copy.uid] = (origin.epoch, origin.submitted)
        else:
            self._copies[group] = copy

    def leave(self, group: int) -> None:
        """Another node leads the group now, or no merge is due there."""
        self._copies.pop(group, None)
        self._in_flight.pop(group, None)
        self._last_uids.pop(group, None)

    def _read_more(self, group: int, copy: _Copy) -> commands.Parts:
        """Returns the command, or nothing if more must be read."""
        left_bytes, entry = READ_BYTES_MAX, None
        for extent in copy.extents[len(copy.records) :]:
            if copy.size_bytes >= COPY_BYTES_MAX:
                break
            if entry is None or entry.index != extent.log_index:
                if left_bytes <= 0:
                    return ()
                try:
                    entry = self._read(group, extent.log_index)
                except RepairPending:
                    return ()
                except KeyError:  # it is lost, or retention has dropped it meanwhile
                    return skip_merge(copy.uid, copy.extents[0].start, extent.end)
                left_bytes -= len(entry.data)
            found = commands.find(entry.data, *extent.run[1:4])
            if not found.data or found.messages < extent.end - extent.start:  # retention again
                return skip_merge(copy.uid, copy.extents[0].start, extent.end)
            copy.records.append(found.records)
            copy.size_bytes += len(copy.records[-1])
        last = copy.extents[len(copy.records) - 1]
        return merge(copy.uid, copy.extents[0].start, last.end, last.log_index, copy.records)
