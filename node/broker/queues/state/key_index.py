"""Finds the parked messages of a key. The same bytes serve in memory and as rows, so a start looks at no message.

The positions are cut into segments. Each has the key and the slot of its messages, in two columns that are sorted by
key and then by slot. Messages come and go mostly at the ends of a backlog, so a checkpoint writes few segments.

Unlike those of other rows, the numbers are little-endian: `bisect` searches them where they are.
"""

from array import array
from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import compress
from sys import getsizeof
from typing import Final

from cluster.replication.steps import Steps
from node.broker.queues.state.parked_loops import loops
from node.sizes import NUMBER_BYTES, PAIR_BYTES, shallow_bytes

SEGMENT_POSITIONS = 32_768
"""A change moves up to 320 KiB in memory, and a search may ask each segment."""
_STEP_RECORDS: Final = 256
PENDING_REMOVALS_MAX = 64
"""So many records leave a segment together."""
_RECORD_BYTES: Final = 10
_SPAN_BYTES: Final = 24


@dataclass(slots=True, eq=False, repr=False)
class KeyIndex:
    """Invariant: it has exactly the parked messages from `_start` on, those in `_pending_removals`, and maybe
    some before.

    The messages of a key lie between its `_first_position_by_key` and `_last_position_by_key`. The first is exact
    unless it is before `_start`. No segment is empty.
    """

    _start: int = 0
    _pruned_position: int = 0
    _first_position_by_key: dict[int, int] = field(default_factory=dict)
    _last_position_by_key: dict[int, int] = field(default_factory=dict)  # in the same order
    # A segment is open if it has changed.
    _segments: dict[int, bytes | tuple[array[int], array[int]]] = field(default_factory=dict)
    _segment_numbers: list[int] = field(default_factory=list)  # of the segments, ascending
    # Keys by segment and slot, each before its first.
    _pending_removals: dict[int, dict[int, int]] = field(default_factory=dict)

    def __iter__(self) -> Iterator[int]:
        """The keys, in no order. The messages of some may have left by `drop_before`."""
        return iter(list(self._first_position_by_key))

    def __len__(self) -> int:
        """Of those keys. Replicas may differ in it; see `room`."""
        return len(self._first_position_by_key)

    @property
    def keys(self) -> Collection[int]:
        """The same keys, without a copy."""
        return self._first_position_by_key

    @property
    def is_pruned(self) -> bool:
        """Whether each of them has messages, and knows its first."""
        return self._pruned_position >= self._start

    def room(self, keys_max: int, wanted: int) -> int:
        """How many of `wanted` more keys it can take, if at most `keys_max` may have messages."""
        if len(self._first_position_by_key) + wanted > keys_max and self._pruned_position < (
            start := self._start
        ):
            self._pruned_position = start
            for key in [key for key, first in self._first_position_by_key.items() if first < start]:
                self._advance_first_position(key, start)
        return min(keys_max - len(self._first_position_by_key), wanted)

    @property
    def memory_bytes(self) -> int:
        size_bytes = shallow_bytes(self) + 3 * NUMBER_BYTES * len(self._first_position_by_key)
        size_bytes += sum(
            [getsizeof(each) + 2 * NUMBER_BYTES * len(each) for each in self._pending_removals.values()]
        )
        for segment in self._segments.values():
            size_bytes += PAIR_BYTES + (
                len(segment) if isinstance(segment, bytes) else sum(map(getsizeof, segment))
            )
        return size_bytes

    def first_of(self, key: int) -> int:
        """The position of the oldest message of a key. -1: it has none."""
        first = self._first_position_by_key.get(key, -1)
        return self._advance_first_position(key, self._start) if 0 <= first < self._start else first

    def count_of(self, key: int) -> int:
        first = self.first_of(key)
        return sum([count for _, count in self._matches_per_segment(key, first)]) if first >= 0 else 0

    def count_all(self) -> Steps[Counter[int]]:
        """The `count_of` each key. The index may change between the steps: a segment counts as it is at its first."""
        counts = Counter[int]()
        for number in self._segment_numbers[:]:
            if number in self._pending_removals:
                self._apply_removals([number])
            segment = self._segments.get(number, b"")
            keys, slots = _columns_of(segment if isinstance(segment, bytes) else b"".join(segment))
            at, first_slot = 0, self._start - number * SEGMENT_POSITIONS
            while at < len(keys):
                end = bisect_right(keys, keys[at], at)
                if end - at < _STEP_RECORDS // 16:  # among small keys, a look at each message is faster
                    end = at + _STEP_RECORDS
                    some = keys[at:end]
                    counts.update(
                        compress(some, map(first_slot.__le__, slots[at:end])) if first_slot > 0 else some
                    )
                elif count := end - bisect_left(slots, first_slot, at, end):
                    counts[keys[at]] += count
                at = end
                yield
        return counts

    def extend(self, keys: list[int], position: int) -> None:
        """Add messages with consecutive positions, which must be behind all others."""
        for at, key in enumerate(keys, position):
            if key not in self._first_position_by_key:
                self._first_position_by_key[key] = at
            self._last_position_by_key[key] = at
        while keys:
            number, slot = divmod(position, SEGMENT_POSITIONS)
            loops.add_records(*self._open(number), keys[: SEGMENT_POSITIONS - slot], slot)
            keys, position = keys[SEGMENT_POSITIONS - slot :], position + SEGMENT_POSITIONS - slot

    def remove(self, key: int, position: int) -> None:
        if position == self._first_position_by_key[key]:
            self.pop_oldest_per_key((key,))
        else:
            number, slot = divmod(position, SEGMENT_POSITIONS)
            self._pending_removals.setdefault(number, {})[slot] = key
            self._apply_removals([number])

    def pop_oldest_per_key(self, keys: Iterable[int]) -> list[int]:
        """Remove the oldest message of each key, and return their positions."""
        firsts, lasts, find_slot, positions = (
            self._first_position_by_key,
            self._last_position_by_key,
            loops.find_slot,
            [],
        )
        base, numbers, taken = -SEGMENT_POSITIONS, set(), dict[int, int]()
        segment: tuple[Sequence[int], Sequence[int]] = ((), ())
        for key in keys:
            positions.append(position := firsts[key])
            if not 0 <= (slot := position - base) < SEGMENT_POSITIONS:
                number, slot = divmod(position, SEGMENT_POSITIONS)
                base, taken, segment = (
                    position - slot,
                    self._pending_removals.setdefault(number, {}),
                    self._open(number),
                )
                numbers.add(number)
            taken[slot] = key
            if position == lasts[key]:
                del firsts[key], lasts[key]
            elif (slot := find_slot(segment[0], segment[1], key, slot + 1)) >= 0:
                firsts[key] = base + slot
            else:
                self._advance_first_position(key, base + SEGMENT_POSITIONS)
        self._apply_removals(
            [number for number in numbers if len(self._pending_removals[number]) >= PENDING_REMOVALS_MAX]
        )
        return positions

    def _apply_removals(self, numbers: list[int]) -> None:
        for number in numbers:
            keys, slots = self._open(number)
            loops.remove_records(keys, slots, self._pending_removals.pop(number))
            if not keys:
                del self._segments[number], self._segment_numbers[bisect_left(self._segment_numbers, number)]

    def drop_before(self, position: int) -> None:
        """Remove all messages before a position, without looking at them."""
        self._start = position
        while self._segment_numbers and self._segment_numbers[0] < position // SEGMENT_POSITIONS:
            self._pending_removals.pop(self._segment_numbers[0], None)
            del self._segments[self._segment_numbers.pop(0)]

    def _advance_first_position(self, key: int, position: int) -> int:
        """Like `first_of`, for a key that has no message before a position any more."""
        numbers, last = self._segment_numbers, self._last_position_by_key[key]
        at = bisect_left(numbers, position // SEGMENT_POSITIONS)
        while position <= last and at < len(numbers) and (base := numbers[at] * SEGMENT_POSITIONS) <= last:
            segment = self._segments[numbers[at]]
            keys, slots = _columns_of(segment) if isinstance(segment, bytes) else segment
            slot = loops.find_slot(keys, slots, key, position - base)
            if slot >= 0:
                self._first_position_by_key[key] = base + slot
                return base + slot
            at += 1
        del self._first_position_by_key[key], self._last_position_by_key[key]
        return -1

    def _matches_per_segment(self, key: int, position: int) -> Iterator[tuple[int, int]]:
        """For each segment with messages of a key from a position on: the first one's position, and their number."""
        numbers = self._segment_numbers
        for at in range(
            bisect_left(numbers, position // SEGMENT_POSITIONS),
            bisect_right(numbers, self._last_position_by_key[key] // SEGMENT_POSITIONS),
        ):
            segment, base = self._segments[numbers[at]], numbers[at] * SEGMENT_POSITIONS
            keys, slots = _columns_of(segment) if isinstance(segment, bytes) else segment
            high = bisect_right(keys, key)
            if high and keys[high - 1] == key:
                low = bisect_left(slots, position - base, bisect_left(keys, key, 0, high), high)
                if low < high:
                    yield base + slots[low], high - low

    def _open(self, number: int) -> tuple[array[int], array[int]]:
        segment = self._segments.get(number, b"")
        if isinstance(segment, bytes):
            if not segment:
                self._segment_numbers.append(number)
            cut = len(segment) // _RECORD_BYTES * 8
            segment = self._segments[number] = array("Q", segment[:cut]), array("H", segment[cut:])
        return segment

    # --- checkpoints ---

    def pack(self) -> tuple[bytes, dict[int, bytes]]:
        """Return the keys with their first and last positions, and the segments by number."""
        self._apply_removals(list(self._pending_removals))
        segments = {
            number: segment if isinstance(segment, bytes) else b"".join(segment)
            for number, segment in self._segments.items()
        }
        self._segments.update(segments)
        return array(
            "Q",
            [
                *self._first_position_by_key,
                *self._first_position_by_key.values(),
                *self._last_position_by_key.values(),
            ],
        ).tobytes(), segments

    def restore(self, spans: bytes, segments: Mapping[int, bytes], start: int) -> None:
        """Take what `pack` has returned. `start` is the position of the oldest message."""
        if len(spans) % _SPAN_BYTES or not all(
            each and not len(each) % _RECORD_BYTES for each in segments.values()
        ):
            raise ValueError("a row of the index of parked messages is cut short")
        values, count = array("Q", spans), len(spans) // _SPAN_BYTES
        keys = values[:count].tolist()
        self._first_position_by_key = dict(zip(keys, values[count : 2 * count], strict=True))
        self._last_position_by_key = dict(zip(keys, values[2 * count :], strict=True))
        self._segments, self._segment_numbers, self._start = dict(segments), sorted(segments), start
        self._pruned_position = (
            start if min(self._first_position_by_key.values(), default=start) >= start else 0
        )

    def build(self, blocks: Iterable[tuple[Sequence[int], Sequence[int]]]) -> None:
        """Like `extend` for the keys and positions of each block, in an empty index, but faster."""
        keys: list[int] = []
        positions: list[int] = []
        for more_keys, more_positions in blocks:
            keys += more_keys
            positions += more_positions
            while positions[0] // SEGMENT_POSITIONS < positions[-1] // SEGMENT_POSITIONS:
                cut = bisect_left(positions, (positions[0] // SEGMENT_POSITIONS + 1) * SEGMENT_POSITIONS)
                self._add_segment(keys[:cut], positions[:cut])
                del keys[:cut], positions[:cut]
        if positions:
            self._add_segment(keys, positions)

    def _add_segment(self, keys: list[int], positions: list[int]) -> None:
        number = positions[0] // SEGMENT_POSITIONS
        order = sorted(range(len(keys)), key=keys.__getitem__)
        slots = array("H", [positions[at] % SEGMENT_POSITIONS for at in order])
        self._segments[number] = array("Q", map(keys.__getitem__, order)), slots
        self._segment_numbers.append(number)
        lasts = dict(zip(keys, positions, strict=True))
        firsts = dict(zip(reversed(keys), reversed(positions), strict=True))
        self._first_position_by_key.update(
            {key: firsts[key] for key in lasts if key not in self._first_position_by_key}
        )
        self._last_position_by_key.update(lasts)


def _columns_of(segment: bytes) -> tuple[Sequence[int], Sequence[int]]:
    view, cut = memoryview(segment), len(segment) // _RECORD_BYTES * 8
    return view[:cut].cast("Q"), view[cut:].cast("H")
