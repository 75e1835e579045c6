"""Messages that many consumers get alike. They wait as one object, and are located and decoded once in a turn."""

from collections.abc import Callable, Iterable
from typing import Any, Final

from cluster.interfaces import LostEntry, RepairPending
from node.broker.effects import PartlyLost, Slice, numbered
from node.errors import InternalError
from node.message import codec
from node.message.content_header import DEDUP_ID_HEADER
from node.session.delivery.locator import Locator
from node.session.monitoring.latencies import pack_times

JOINED_BYTES_MAX: Final = 256 << 10
"""More is written slice by slice, as far as the budgets for output allow."""


class SharedSlices:
    """New messages of one group, whose delivery ids count from 0. It never changes."""

    __slots__ = ("count", "group", "slices")

    def __init__(self, group: int, slices: list[Slice]) -> None:
        self.group = group
        self.slices = slices
        self.count = slices[-1].first_id + slices[-1].count

    def followed_by(self, later: SharedSlices) -> SharedSlices:
        return SharedSlices(self.group, self.slices + numbered(later.slices, self.count))

    def read(self, locator: Locator, now_ms: int, ahead_ms: int) -> SharedRecords | None:
        """None: each consumer must take them slice by slice, and deal with what the locator raises."""
        records = join_records(
            locator, self.group, self.slices, self.count, JOINED_BYTES_MAX, now_ms - ahead_ms
        )
        return records if records.count == self.count else None


def join_records(  # noqa: PLR0917 - what to read, then its bounds
    locator: Locator, group: int, slices: Iterable[Slice], count_max: int, bytes_max: int, cluster_ms: int
) -> SharedRecords:
    """The records of the first slices, as far as they can be read, fit the bounds, and can be written as one."""
    records, taken, total = list[bytes](), list[Slice](), 0
    expected: tuple[int, ...] = ()
    by_due: dict[int, int] = {}
    for piece in slices:
        _, _, _, count, first_id, redelivery = piece
        traits = (first_id - total, redelivery.delivery_count if redelivery else -1)
        if total + count > count_max or traits != (expected := expected or traits):
            break
        try:
            data, offset = locator.locate(group, piece)
        except RepairPending, LostEntry, PartlyLost, InternalError:
            break
        end = codec.skip(data, offset, count)
        bytes_max -= end - offset
        if bytes_max < 0:
            break
        records += (data[offset:end],)
        taken += (piece,)
        total += count
        if (due_ms := locator.due_ms) and not redelivery:
            by_due[due_ms] = by_due[due_ms] + count if due_ms in by_due else count
    waits = 0
    for due_ms in by_due:  # noqa: PLC0206 - it saves a call
        waits += pack_times(cluster_ms - due_ms, by_due[due_ms])
    return SharedRecords(b"".join(records), taken, total, waits)


class SharedRecords:
    """The records of several slices, joined. They hold only for the turn in which they were read, as the leases do.

    Args:
        waits: their times in the queue, as `Latencies.add_waits` takes them.
    """

    __slots__ = ("_decoded", "count", "data", "has_ids", "slices", "waits")

    def __init__(self, data: bytes, slices: list[Slice], count: int, waits: int) -> None:
        self.data = data
        self.slices = slices
        self.has_ids = codec.has_header(data, 0, count, DEDUP_ID_HEADER)
        self.count = count
        self.waits = waits
        self._decoded: dict[object, Any] = {}

    def decoded[T](self, decode: Callable[[bytes, int], T]) -> T:
        """What a function makes of the records and their number. It is called once."""
        if decode not in self._decoded:
            self._decoded[decode] = decode(self.data, self.count)
        result: T = self._decoded[decode]
        return result
