"""x-message-deduplication: a message is dropped while another with its x-deduplication-header is in the queue.

A message takes its id when it is admitted or backfilled, and `Queue.count_exit` frees it. A replayed message has none.

`Queue.hand_out` ends an id earlier: for `x-unique-until: delivered`, and for a consumer that may never acknowledge. The
message takes it again only if it comes back unsent, or by the command `await_acks`. After a requeue, the queue may thus
have the same job twice.
"""

from collections.abc import Iterator, Sequence
from itertools import chain, islice
from typing import Final

from cluster.replication.steps import finish
from node.broker.queue_arguments import BY_HEADER
from node.broker.queues.commands.hollow import kept_parts
from node.broker.queues.commands.publishing import enqueue
from node.broker.queues.engine import Engine
from node.broker.queues.ordering.keys import read_keys
from node.broker.queues.state import packed
from node.broker.queues.state.books import Exit
from node.broker.queues.state.dedup import digests_of
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import (
    COUNT,
    EXPIRES_AT,
    FIRST,
    OFFSET,
    REPLAY_RANK_RANGE,
    RETURNS,
    TRAITS,
    Run,
    expiry_of,
    join_adjacent,
)
from node.broker.queues.state.unique_ids import UniqueIds

_ID_HEADER_SELECTOR: Final = BY_HEADER + "x-deduplication-header"


def unique_parts(queue: Queue, whole: Run, runs: list[Run], engine: Engine, data: bytes) -> Iterator[Run]:
    """Yield the parts of `runs` whose ids are free, and drop the others. The runs are cut from `whole`.

    The caller places each part before it takes the next. So no message is dropped for one that was refused, or that the
    messages before it have pushed out.
    """
    ids = queue.unique_ids
    assert ids is not None
    if ids.awaits_sweep:  # a fanout admits several commands, and replicas differ in these
        finish(queue.sweep_unique_ids())
    digests = read_digests(data, whole)
    duplicates: list[Run] = []
    for run in runs:
        start, end = run[FIRST], run[FIRST] + run[COUNT]
        for at in range(start, end):
            if not (digest := digests[at - whole[FIRST]]):
                continue
            is_taken = is_id_taken(queue, digest, engine, run[OFFSET])
            if is_taken and start < at:
                yield _sub_run(run, start, at)
                start = at
            if is_taken and queue.is_limited:
                engine.follow_up(queue)
                finish(queue.sweep_unique_ids())
                is_taken = is_id_taken(queue, digest, engine, run[OFFSET])
            if is_taken:
                duplicates.append(_sub_run(run, at, start := at + 1))
            else:
                ids.put(run, at, digest)
        if start < end:
            yield _sub_run(run, start, end)
    if duplicates:
        queue.drop(join_adjacent(duplicates), Exit.DUPLICATE)


def read_digests(data: bytes, run: Run) -> list[bytes]:
    """Of the ids of a run's messages. A message without an id has an empty one."""
    return digests_of(read_keys(_ID_HEADER_SELECTOR, data, *run[OFFSET:RETURNS]))


def unique_id_of(packed_record: bytes) -> bytes:
    """As `read_digests`, for a message that is in no command."""
    command = b"".join(enqueue(0, b"", 1, [packed_record]))
    return digests_of(read_keys(_ID_HEADER_SELECTOR, command, 0, 0, 1))[0]


def is_id_taken(queue: Queue, digest: bytes, engine: Engine, command_offset: int) -> bool:
    """An expired message may stay for long behind others. It loses its id here, so that no search passes it again."""
    ids = queue.unique_ids
    assert ids is not None
    settled = (
        engine.transaction_settles[1]
        if engine.transaction_settles and command_offset < engine.transaction_settles[0]
        else ()
    )
    expired = []
    for holder in ids.holders(digest):
        if 0 < expiry_of(holder) <= engine.now:
            expired.append(holder)
        elif (queue.uid, *holder[:COUNT]) not in settled:
            return True
    for holder in expired:
        ids.remove(holder)
    return False


def _sub_run(run: Run, start: int, stop: int) -> Run:
    return (*run[:FIRST], start, stop - start, *run[RETURNS:])


def read_all_digests(data: bytes, command_offset: int) -> list[bytes]:
    """Of a stored command, by record. A message without an id has an empty one. The list is never empty."""
    digests: list[bytes] = []
    for first, found in kept_parts(data, command_offset):
        digests += [b""] * (first - len(digests)) + digests_of(read_keys(_ID_HEADER_SELECTOR, *found))
    return digests or [b""]


def backfill_ids(ids: UniqueIds, run: Run, digests: Sequence[bytes]) -> None:
    """Give the messages of a run their ids and its time of expiry, also if others have the same ids."""
    if run[TRAITS][EXPIRES_AT] not in REPLAY_RANK_RANGE:
        ids.replace(run, digests[run[FIRST] : run[FIRST] + run[COUNT]])


def free_delivered_ids(queue: Queue) -> None:
    """Call this when a queue has begun to free its ids at delivery."""
    returned = (run for lane in queue.in_order for run in lane.returned if run[RETURNS])
    runs, blocks = chain(queue.outstanding_runs(), returned), []
    while some := list(islice(runs, BLOCK_RUNS)):
        blocks.append(packed.pack(some))
    queue.suspend_ids((), blocks, is_suspended=True)
