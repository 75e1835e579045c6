"""What a queue does to blocks and index segments for each parked message. It specifies `_parked.pyx`."""

from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Sequence

from node.broker.queues.state import columns, packed
from node.broker.queues.state.runs import Run


def take_run(runs: bytes, slots: bytes, slot: int) -> tuple[Run, tuple[bytes, bytes]]:
    """The run in a slot of a block, and the block without it. Of an empty block, both parts are empty."""
    at = slots.index(slot)
    rest = columns.select(runs, [(0, at), (at + 1, len(slots))]) if len(slots) > 1 else b""
    return packed.run_of(columns.record(runs, at)), (rest, slots[:at] + slots[at + 1 :])


def find_slot(keys: Sequence[int], slots: Sequence[int], key: int, slot_min: int) -> int:
    """The lowest slot of a key in a segment, from `slot_min` on. -1: there is none."""
    high = bisect_right(keys, key)
    at = bisect_left(slots, slot_min, bisect_left(keys, key, 0, high), high)
    return slots[at] if at < high else -1


def add_records(keys: "array[int]", slots: "array[int]", new_keys: list[int], first_slot: int) -> None:
    """The new keys get consecutive slots, which are behind all others of the segment."""
    for slot, key in enumerate(new_keys, first_slot):
        at = bisect_right(keys, key)
        keys.insert(at, key)
        slots.insert(at, slot)


def remove_records(keys: "array[int]", slots: "array[int]", records: dict[int, int]) -> None:
    """`records` are keys by slot, and the segment has each."""
    for slot, key in records.items():
        at = bisect_left(slots, slot, bisect_left(keys, key), bisect_right(keys, key))
        del keys[at], slots[at]
