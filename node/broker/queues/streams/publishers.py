"""Deduplication by publishing id: a stream takes from a named publisher only ids above its high-water mark.

Ids may have gaps, so the mark cannot tell a retry from a duplicate: no id may be taken behind one that was refused.
That is why a name gets its place in the table when it is declared, and never by a publish.
"""

from bisect import bisect_right
from operator import attrgetter
from typing import Final

from node.broker.queues.commands.framing import U64
from node.broker.queues.commands.publishing import ID_BYTES, PublishingIds
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, Run, first_part, last_part
from node.broker.queues.streams.stream import HighWaterMark, Stream

MARKS_MAX: Final = 10_000
"""Names of publishers in one stream."""
UNUSED_DAYS: Final = 7
"""In a full table, the mark that has been unused for longest gives way, if it is so old."""

_ts_of = attrgetter("ts")


def declare(stream: Stream, name: bytes, now: int) -> bool:
    """Returns whether the stream has a mark for the name now."""
    marks = stream.marks
    if name not in marks and len(marks) >= MARKS_MAX:
        if (oldest := _take_unused(stream, now)) is None:
            return False
        marks.forget(oldest)
    marks.put(name, HighWaterMark(marks[name].last_id if name in marks else -1, now))
    return True


def forget_unused(stream: Stream, before_ms: int) -> int:
    """Returns their number. A publisher that still has such a name is refused until it declares it again."""
    stream.marks_by_age, stream.sorted_ts = [], None
    return stream.marks.forget_unused(before_ms)


def _take_unused(stream: Stream, now: int) -> bytes | None:
    """The name that has been unused for longest, if that is `UNUSED_DAYS`. The marks are sorted once in that time.

    A mark that was used since is too young, so the result does not depend on when a replica has sorted.
    """
    marks, used_ts_max = stream.marks, now - UNUSED_DAYS * 86_400_000
    if stream.sorted_ts is None or stream.sorted_ts <= used_ts_max:
        stream.marks_by_age = sorted(zip(map(_ts_of, marks.values()), marks, strict=True), reverse=True)
        stream.sorted_ts = now
    while stream.marks_by_age and stream.marks_by_age[-1][0] <= used_ts_max:
        used_ts, name = stream.marks_by_age.pop()
        if marks[name].ts == used_ts:
            return name
    return None


def take_new(queue: Queue, stream: Stream, run: Run, named: PublishingIds, now: int) -> Run | None:
    """Drop the duplicates at the front of a run, and raise the mark. Returns the rest, if there is any."""

    def id_of(record: int) -> int:
        return int(U64.unpack_from(named.ids, ID_BYTES * record)[0])

    last_id, records = stream.marks[named.name].last_id, range(run[FIRST], run[FIRST] + run[COUNT])
    known = 0 if id_of(records[0]) > last_id else bisect_right(records, last_id, key=id_of)
    stream.marks.put(named.name, HighWaterMark(max(last_id, id_of(records[-1])), now))
    if known:
        queue.drop([first_part(run, known)], Exit.DUPLICATE)
    return last_part(run, known) if known < run[COUNT] else None
