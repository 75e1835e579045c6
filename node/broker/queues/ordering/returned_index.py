"""Finds the returned messages of each key of a fair queue. It follows from the lanes, and is not stored."""

import struct
from collections.abc import Iterable
from typing import Final

from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.returned import Position
from node.broker.queues.state.runs import KEY_SHIFT, PRIORITY_MASK, Run
from node.broker.queues.state.sorted_records import KEY_BYTES, SortedRecords

_RECORD: Final = struct.Struct(">IQIIIB")
"""Key, log index, command offset, first record, count, priority."""


class ReturnedIndex(SortedRecords):
    """Invariant: each returned message is in a record. Its messages may have left, so a record is checked when used."""

    __slots__ = ()

    def __init__(self) -> None:
        super().__init__(_RECORD.size)

    def add(self, runs: Iterable[Run]) -> None:
        for run in runs:
            self.put(_record_of(run))

    def may_have(self, key: int) -> bool:
        return self.ceiling(prefix := key.to_bytes(KEY_BYTES)).startswith(prefix)

    def find_oldest(self, queue: Queue, key: int) -> tuple[Lane, Position] | None:
        prefix = key.to_bytes(KEY_BYTES)
        while (record := self.ceiling(prefix)).startswith(prefix):
            _, index, offset, first, count, priority = _RECORD.unpack(record)
            lane = queue.by_priority.get(priority) if priority else queue.base
            if lane is not None and (position := lane.returned.find((index, offset, first), count)):
                return lane, position
            self.discard(record)
        return None

    def take_oldest(self, queue: Queue, key: int) -> Run | None:
        """Take one message out of its lane."""
        if (found := self.find_oldest(queue, key)) is None:
            return None
        lane, position = found
        self.discard(_record_of(run := lane.returned.take_at(position, 1)))
        return run


def _record_of(run: Run) -> bytes:
    index, offset, first, count, _, _, (priority, _, _) = run
    return _RECORD.pack(priority >> KEY_SHIFT, index, offset, first, count, priority & PRIORITY_MASK)
