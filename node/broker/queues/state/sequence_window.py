"""Deduplicates numbered messages, such as dead letters: a target accepts each once, however often it is sent.

A message comes with the uid of its source, its number there, and a low-water mark `low`: all numbers below
it are settled at the source. So the target remembers only numbers from `low` on. They are few, because the source has
few in flight.
"""

from dataclasses import dataclass, field

Range = tuple[int, int]
"""First and last number, both inclusive."""


@dataclass(slots=True, eq=False)
class SequenceWindow:
    """The numbers of one source that would be duplicates: all below `low`, and the ranges `taken`."""

    low: int = 0
    taken: list[Range] = field(default_factory=list)

    def accept(self, low: int, first: int, count: int) -> list[Range]:
        """Mark the numbers `first .. first + count - 1` as taken. Returns the new ones among them, as ranges."""
        if low > self.low:
            self.low = low
            self.taken = [(max(start, low), end) for start, end in self.taken if end >= low]
        new: list[Range] = []
        at, last = max(first, self.low), first + count - 1
        for start, end in self.taken:
            if end < at:
                continue
            if start > last:
                break
            if at < start:
                new.append((at, start - 1))
            at = end + 1
        if at <= last:
            new.append((at, last))
        if new:
            self.taken = merge_ranges([*self.taken, *new])
        return new

    def refuse(self, first: int, last: int) -> None:
        """Unmark messages that the queue has rejected after all. They may come again."""
        left: list[Range] = []
        for start, end in self.taken:
            left += [(start, min(end, first - 1))] if start < first else []
            left += [(max(start, last + 1), end)] if end > last else []
        self.taken = left


def merge_ranges(ranges: list[Range]) -> list[Range]:
    """Sort ranges, and join those that overlap or touch."""
    merged: list[Range] = []
    for start, end in sorted(ranges):
        if merged and merged[-1][1] + 1 >= start:
            merged[-1] = (merged[-1][0], max(merged[-1][1], end))
        else:
            merged.append((start, end))
    return merged
