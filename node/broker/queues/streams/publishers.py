"""Deduplication by publishing id: a stream takes from a named publisher only ids above its last one.

Ids may have gaps, so the last id cannot tell a retry from a duplicate: no id may be taken behind one that was refused.
That is why a name gets its place in the table when it is declared, and never by a publish.
"""

from bisect import bisect_right

from node.broker.queues.commands.framing import U64
from node.broker.queues.commands.publishing import PUBLISHING_ID_BYTES, PublishingIds
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, FIRST, Run, first_part, last_part
from node.broker.queues.streams.stream import LastPublished, Stream


def declare(stream: Stream, name: bytes, now: int) -> None:
    publishing_ids = stream.publishing_ids
    publishing_ids.put(
        name, LastPublished(publishing_ids[name].last_id if name in publishing_ids else -1, now)
    )


def drop_duplicates(queue: Queue, stream: Stream, run: Run, named: PublishingIds, now: int) -> Run | None:
    """Drop the duplicates at the front of a run, and raise the last id. Returns the rest, if there is any."""

    def id_of(record: int) -> int:
        return int(U64.unpack_from(named.ids, PUBLISHING_ID_BYTES * record)[0])

    last_id, records = stream.publishing_ids[named.name].last_id, range(run[FIRST], run[FIRST] + run[COUNT])
    known = 0 if id_of(records[0]) > last_id else bisect_right(records, last_id, key=id_of)
    stream.publishing_ids.put(named.name, LastPublished(max(last_id, id_of(records[-1])), now))
    if known:
        queue.drop([first_part(run, known)], Exit.DUPLICATE)
    return last_part(run, known) if known < run[COUNT] else None
