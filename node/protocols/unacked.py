"""The delivery tags of a channel that the client has not acknowledged, and the message behind each tag.

They are kept as runs: (first_tag, last_tag, consumer, first_id). Within a run, tags and ids rise together. So an ack
takes the same short time for any number of messages. Only an ack in the middle must search for its run and cut it (AMQP
1.8.3.13).
"""

from bisect import bisect_left, bisect_right
from collections.abc import Container
from operator import itemgetter
from typing import Final

from node.errors import PreconditionFailed

type Run = tuple[int, int, int, int]
type Deliveries = list[tuple[int, int, int]]
"""(consumer, first_id, last_id), both ends included."""

_FIRST_TAG_KEY: Final = itemgetter(0)
_LAST_TAG_KEY: Final = itemgetter(1)
_SETTLED_RUNS_MAX: Final = 64
GAPS_STEP: Final = 64
"""Gaps are reported in steps of so many, so that workers which merely finish out of order report none."""


class UnackedWindow:
    """The unacknowledged deliveries of one channel, in the order of their tags.

    Attributes:
        count: how many there are.
        new_gaps: by how many runs the acks in their middle have made it grow; see `take_new_gaps`.
    """

    __slots__ = ("_head", "_reported_runs", "_runs", "_uncommitted", "count", "new_gaps", "next_tag")

    def __init__(self, first_tag: int = 1) -> None:
        self._runs: list[Run] = []
        self._head = 0  # the runs before this index are settled; they are deleted together, now and then
        # What the open transaction has settled; None: no transactions.
        self._uncommitted: list[Run] | None = None
        self.count = self.new_gaps = self._reported_runs = 0
        self.next_tag = first_tag

    def __contains__(self, tag: int) -> bool:
        return self._index_of(tag) is not None

    @property
    def is_transactional(self) -> bool:
        """Whether the channel works in transactions. Then acks take effect with the commit."""
        return self._uncommitted is not None

    @property
    def oldest_tag(self) -> int:
        """The first tag that is not acknowledged; the next one if there is none."""
        return self._runs[self._head][0] if self.count else self.next_tag

    def begin(self) -> None:
        """Begin a transaction. If there was one before, it is committed."""
        self._uncommitted = []

    def roll_back(self) -> None:
        """Take back all acks since `begin`. The client can acknowledge the deliveries again."""
        assert self._uncommitted is not None, "begin has been called"
        uncommitted, self._uncommitted = self._uncommitted, []
        if uncommitted:
            runs = self._runs[self._head :] + uncommitted
            runs.sort()
            self._runs, self._head = _join_runs(runs), 0
            self.count += sum([last - first + 1 for first, last, _, _ in uncommitted])

    def record(self, consumer: int, first_id: int, count: int) -> int:
        """Add `count` deliveries to one consumer. Their ids follow without gaps. Returns the tag of the first one."""
        first_tag = self.next_tag
        self.next_tag += count
        self.count += count
        runs = self._runs
        if len(runs) > self._head:
            run_first, run_last, run_consumer, run_first_id = runs[-1]
            if (
                run_consumer == consumer
                and run_last + 1 == first_tag
                and run_first_id + first_tag - run_first == first_id
            ):
                runs[-1] = (run_first, run_last + count, consumer, run_first_id)
                return first_tag
        runs.append((first_tag, first_tag + count - 1, consumer, first_id))
        return first_tag

    def skip(self, count: int) -> int:
        """Use `count` tags for deliveries that need no acknowledgement. Returns the first tag."""
        first_tag = self.next_tag
        self.next_tag += count
        return first_tag

    def take_through(self, tag: int) -> Deliveries:
        """Take all deliveries up to `tag`. 0 means all there are. Raises 406 if `tag` itself is not unacknowledged."""
        if tag == 0:
            if self._uncommitted is not None:
                self._uncommitted += self._runs[self._head :]
            return self.take_all()
        at = self._index_of(tag)
        if at is None:
            raise unknown_tag(tag)
        if self._uncommitted is not None:
            self._uncommitted += self._runs[self._head : at]
        taken = [
            (consumer, first_id, first_id + last - first)
            for first, last, consumer, first_id in self._runs[self._head : at]
        ]
        self.count -= sum(last_id - first_id + 1 for _, first_id, last_id in taken)
        self._head = at
        first, _, consumer, first_id = self._runs[at]
        self._remove_tags(at, first, tag)
        taken.append((consumer, first_id, first_id + tag - first))
        return merge_adjacent(taken)

    def take(self, first_tag: int, last_tag: int) -> tuple[Deliveries, int | None]:
        """Take the deliveries from `first_tag` to `last_tag`. Each of them should be unacknowledged.

        The client has acknowledged them one by one. So if a tag is unknown, the deliveries before it are still taken.
        The unknown tag is returned, too.
        """
        if self.count and self._uncommitted is None:
            first, last, consumer, first_id = self._runs[-1]
            if first == first_tag and last == last_tag and self.count == last - first + 1:
                # The client settles all its messages. A client with a prefetch of 1 always does.
                self._runs.clear()
                self._head = self.count = 0
                return [(consumer, first_id, first_id + last - first)], None
        taken: Deliveries = []
        tag = first_tag
        if first_tag < last_tag and self._uncommitted is None:
            tag = self._take_oldest_runs(first_tag, last_tag, taken)
        while tag <= last_tag:
            at = self._index_of(tag)
            if at is None:
                return merge_adjacent(taken), tag
            first, last, consumer, first_id = self._runs[at]
            until = min(last, last_tag)
            self._remove_tags(at, tag, until)
            taken.append((consumer, first_id + tag - first, first_id + until - first))
            tag = until + 1
        return merge_adjacent(taken), None

    def _take_oldest_runs(self, first_tag: int, last_tag: int, taken: Deliveries) -> int:
        """Whole runs need no search and no cut, and in a fanout each delivery is one. Returns the next tag."""
        runs, tag = self._runs, first_tag
        for at in range(self._head, len(runs)):
            first, last, consumer, first_id = runs[at]
            if first != tag or last > last_tag:
                break
            taken.append((consumer, first_id, first_id + last - first))
            tag = last + 1
        self.count -= tag - first_tag
        self._head += len(taken)
        self._drop_settled_runs()
        return tag

    def take_within(self, first_tag: int, last_tag: int) -> Deliveries:
        """Take those deliveries in a range that are unacknowledged. The work does not depend on its width."""
        runs = self._runs
        start = bisect_left(runs, first_tag, lo=self._head, key=_LAST_TAG_KEY)
        stop = bisect_right(runs, last_tag, lo=start, key=_FIRST_TAG_KEY)
        taken: Deliveries = []
        for first, last, consumer, first_id in runs[start:stop]:
            low, high = max(first, first_tag), min(last, last_tag)
            self._remove_tags(bisect_left(runs, low, lo=self._head, key=_LAST_TAG_KEY), low, high)
            taken.append((consumer, first_id + low - first, first_id + high - first))
        return merge_adjacent(taken)

    def runs_within(self, first_tag: int, last_tag: int) -> list[Run]:
        """The runs that `take_within` would take from. They stay, and may reach beyond the range."""
        start = bisect_left(self._runs, first_tag, lo=self._head, key=_LAST_TAG_KEY)
        return self._runs[start : bisect_right(self._runs, last_tag, lo=start, key=_FIRST_TAG_KEY)]

    def retain(self, consumers: Container[int]) -> None:
        """Forget the deliveries to all other consumers."""
        self._runs, self._head = [run for run in self._runs[self._head :] if run[2] in consumers], 0
        self.count = sum([last - first + 1 for first, last, _, _ in self._runs])

    def take_all(self) -> Deliveries:
        """Take all unacknowledged deliveries. Those that an open transaction has settled are not among them."""
        taken = [
            (consumer, first_id, first_id + last - first)
            for first, last, consumer, first_id in self._runs[self._head :]
        ]
        self._runs.clear()
        self._head = 0
        self.count = 0
        return merge_adjacent(taken)

    def take_new_gaps(self) -> int:
        """For the event `GapsLeft`."""
        count, self.new_gaps = self.new_gaps, 0
        return count

    def _index_of(self, tag: int) -> int | None:
        at = bisect_right(self._runs, tag, lo=self._head, key=_FIRST_TAG_KEY) - 1
        return None if at < self._head or self._runs[at][1] < tag else at

    def _remove_tags(self, at: int, first_tag: int, last_tag: int) -> None:
        """Remove tags from the run at index `at`. The tags before and after them stay."""
        runs = self._runs
        first, last, consumer, first_id = runs[at]
        self.count -= last_tag - first_tag + 1
        if self._uncommitted is not None:
            self._uncommitted.append((first_tag, last_tag, consumer, first_id + first_tag - first))
        rest = (last_tag + 1, last, consumer, first_id + last_tag + 1 - first)
        if first < first_tag:
            runs[at] = (first, first_tag - 1, consumer, first_id)
            if last_tag < last:
                runs.insert(at + 1, rest)
                self._count_gap()
        elif last_tag < last:
            runs[at] = rest
        elif at == self._head:
            self._head += 1
            self._drop_settled_runs()
        else:
            del runs[at]

    def _count_gap(self) -> None:
        run_count = len(self._runs) - self._head
        if run_count >= self._reported_runs + GAPS_STEP:
            self.new_gaps += GAPS_STEP
            self._reported_runs = run_count
        elif run_count < self._reported_runs - GAPS_STEP:
            self._reported_runs = run_count + GAPS_STEP

    def _drop_settled_runs(self) -> None:
        if self._head == len(self._runs) or self._head > max(_SETTLED_RUNS_MAX, len(self._runs) // 2):
            del self._runs[: self._head]
            self._head = 0


def unknown_tag(tag: int) -> PreconditionFailed:
    """The error for a tag that was settled before, or never used."""
    return PreconditionFailed(f"unknown delivery tag {tag}")


def merge_adjacent(taken: Deliveries) -> Deliveries:
    """Join neighbours that belong to the same consumer."""
    if len(taken) < 2:
        return taken
    joined: Deliveries = [taken[0]]
    for consumer, first_id, last_id in taken[1:]:
        before_consumer, before_first, before_last = joined[-1]
        if before_consumer == consumer and before_last + 1 == first_id:
            joined[-1] = (consumer, before_first, last_id)
        else:
            joined.append((consumer, first_id, last_id))
    return joined


def _join_runs(ascending: list[Run]) -> list[Run]:
    """Join runs that follow each other without a gap."""
    joined = [ascending[0]]
    for run in ascending[1:]:
        first, last, consumer, first_id = joined[-1]
        if run[0] == last + 1 and run[2] == consumer and run[3] - first_id == run[0] - first:
            joined[-1] = (first, run[1], consumer, first_id)
        else:
            joined.append(run)
    return joined
