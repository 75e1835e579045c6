"""Deduplicates numbered messages, such as dead letters: a target accepts each once, however often it is sent.

A message comes with the uid of its source, its number there, and a low-water mark `low`: all numbers below
it are settled at the source. So the target remembers only numbers from `low` on. They are few, because the source has
few in flight.
"""

from dataclasses import dataclass, field

from node.broker.queues.commands import Range, merge_ranges

RANGES_MAX = 2_048
"""A link that leaves more gaps than these is refused until its `low` has risen."""


@dataclass(slots=True, eq=False)
class SequenceWindow:
    """The numbers of one source that would be duplicates: all below `low`, and the ranges `taken`.

    Attributes:
        refused: numbers of a link that must come again before any higher one is taken. Of another source: the numbers
            under which a moved message is never taken.
        used_ts: when a link has last sent something; 0 for other sources.
        duplicates: how many messages of a source that is no link were dropped for their unique ids.
    """

    low: int = 0
    taken: list[Range] = field(default_factory=list)
    refused: list[Range] = field(default_factory=list)
    used_ts: int = 0
    duplicates: int = 0

    @property
    def next_number(self) -> int:
        """The lowest one that is no duplicate."""
        return self.taken[0][1] + 1 if self.taken and self.taken[0][0] == self.low else self.low

    def accept(self, low: int, first: int, count: int) -> list[Range]:
        """Mark the numbers `first .. first + count - 1` as taken. Returns the new ones among them, as ranges."""
        if low > self.low:
            self.low = low
            self.taken, self.refused = (
                _clip_ranges_from(self.taken, low),
                _clip_ranges_from(self.refused, low),
            )
        new: list[Range] = []
        at, last = max(first, self.low), first + count - 1
        if at <= last and (not self.taken or self.taken[-1][1] < at):
            is_joined = self.taken and self.taken[-1][1] + 1 == at
            self.taken.append((self.taken.pop()[0] if is_joined else at, last))
            return [(at, last)]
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

    def are_new_and_in_order(self, first: int) -> bool:
        """Whether the numbers from `first` on are all new, and have their turn."""
        taken = self.taken
        is_new = first >= self.low and (not taken or taken[-1][1] < first)
        return is_new and not self.refused and len(taken) < RANGES_MAX

    def try_admit_in_order(self, first: int, last: int) -> bool:
        """Whether new messages of a link overtake none that was refused. The one at `low` always has its turn."""
        if first > self.low and (
            (self.refused and self.refused[0][0] < first) or len(self.taken) > RANGES_MAX
        ):
            return False
        self.refused = _clip_ranges_from(self.refused, last + 1)
        return True

    def refuse(self, first: int, last: int, *, is_noted: bool = False) -> None:
        """Unmark messages that the queue has rejected after all. With `is_noted`, they join `refused`."""
        left: list[Range] = []
        for start, end in self.taken:
            left += [(start, min(end, first - 1))] if start < first else []
            left += [(max(start, last + 1), end)] if end > last else []
        self.taken = left
        if is_noted:
            self.refuse_untaken(first, last)

    def refuse_untaken(self, first: int, last: int) -> None:
        """Add numbers to `refused`. Those that are taken stay so."""
        refused = self.refused = merge_ranges([*self.refused, (first, last)])
        if len(refused) > RANGES_MAX:
            refused[-2:] = [(refused[-2][0], refused[-1][1])]

    def refused_among(self, first: int, last: int) -> set[int]:
        return {
            number for start, end in self.refused for number in range(max(start, first), min(end, last) + 1)
        }


def _clip_ranges_from(ranges: list[Range], low: int) -> list[Range]:
    return [(max(start, low), end) for start, end in ranges if end >= low]
