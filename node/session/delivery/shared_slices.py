"""Messages that many consumers get alike. They wait as one object, and are located and decoded once in a turn."""

from collections.abc import Callable
from typing import Any, Final, TypeVar

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import PartlyLost, Slice
from node.errors import InternalError
from node.message import codec
from node.session.delivery.locator import Locator
from node.session.monitoring.latencies import IN_QUEUE, pack_times

JOINED_BYTES_MAX: Final = 256 << 10
"""More is written slice by slice, as far as the budgets for output allow."""

T = TypeVar("T")
_new: Final = tuple.__new__  # makes a named tuple in a third of the time


class SharedSlices:
    """New messages of one group, whose delivery ids count from 0. It never changes."""

    __slots__ = ("count", "group", "slices")

    def __init__(self, group: int, slices: list[Slice]) -> None:
        self.group = group
        self.slices = slices
        self.count = slices[-1].first_id + slices[-1].count

    def numbered(self, first_id: int) -> list[Slice]:
        """The slices with the delivery ids of one consumer."""
        return [_new(Slice, (*piece[:4], first_id + piece[4], False, 0, 0)) for piece in self.slices]

    def followed_by(self, later: "SharedSlices") -> "SharedSlices":
        return SharedSlices(self.group, self.slices + later.numbered(self.count))

    def read(self, locator: Locator, now_ms: int, ahead_ms: int) -> "SharedRecords | None":
        """None: each consumer must take them slice by slice, and deal with what the locator raises."""
        records, waits, size_bytes = [], 0, 0
        for piece in self.slices:
            try:
                data, offset = locator.locate(self.group, piece)
            except (RepairPending, LostEntry, PartlyLost, InternalError):
                return None
            end = codec.skip(data, offset, piece.count)
            size_bytes += end - offset
            if size_bytes > JOINED_BYTES_MAX:
                return None
            records.append(data[offset:end])
            if locator.due_ms:
                waits += pack_times(IN_QUEUE, now_ms - ahead_ms - locator.due_ms, piece.count)
        return SharedRecords(b"".join(records), self.count, waits)


class SharedRecords:
    """The records of `SharedSlices`, joined. They hold only for the turn in which they were read, as the leases do.

    Args:
        waits: their times in the queue, as `Latencies.add` takes them.
    """

    __slots__ = ("_decoded", "count", "data", "waits")

    def __init__(self, data: bytes, count: int, waits: int) -> None:
        self.data = data
        self.count = count
        self.waits = waits
        self._decoded: dict[object, Any] = {}

    def decoded(self, decode: Callable[[bytes, int], T]) -> T:
        """What a function makes of the records and their number. It is called once."""
        if decode not in self._decoded:
            self._decoded[decode] = decode(self.data, self.count)
        result: T = self._decoded[decode]
        return result
