"""Offers the run of an enqueue command to queues, one by one, and answers the command."""

from collections.abc import Iterator

from cluster.replication.state_machine import ApplyContext
from cluster.replication.version import RELEASE_1_0
from node.broker.effects import Overflowed, Refusal, Rejection, disjoint_refusals
from node.broker.queues.commands import MessageOptions, merge_ranges
from node.broker.queues.commands.special_ids import NO_REFUSAL_EXPECTED_BIT
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.numbered import admit_numbered
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import PLAIN_TRAITS, Run
from node.broker.version import Behaviour

EnqueueHead = tuple[int, int, int, MessageOptions | None]
"""Of a command: its request id, its offset, the number of its messages, and their options."""
_NO_RUN: Run = (0, 0, 0, 0, 0, 0, PLAIN_TRAITS)

STEP_QUEUES_MAX = 32
STEP_ARRIVALS_MAX = 512
"""Most messages times queues of a step in which queues look at each message. A step has at least one queue."""


def by_step(queues: list[Queue], count: int) -> Iterator[list[Queue]]:
    """The queues of each step, for a command with `count` messages."""
    size = max(min(STEP_ARRIVALS_MAX // count, STEP_QUEUES_MAX), 1)
    return (queues[at : at + size] for at in range(0, len(queues), size))


def offer_to_queues(  # noqa: PLR0917 - the hot path: no object, no keywords
    engine: Engine,
    meta: ApplyContext,
    data: bytes,
    head: EnqueueHead,
    queues: list[Queue],
    sizes: list[int],
    size_bytes: int,
) -> list[Refusal]:
    """Returns the rejected messages. `sizes` has the bytes of each body, if a queue `counts_bytes`."""
    request_id, command_offset, count, options = head
    index, live = meta.index, engine.refcounts.recent
    is_warned = request_id < NO_REFUSAL_EXPECTED_BIT or engine.version < RELEASE_1_0
    rejected: list[Refusal] = []
    run, run_size = _NO_RUN, -1
    for queue in queues:
        engine.enqueued += count
        engine.published[meta.origin][queue.uid] += count
        engine.dirty.touched[queue.uid] = None
        books, size = queue.books, 0
        if not queue.counts_bytes:
            shared = size_bytes + (books.odd_bytes if queue.ready_count or queue.stored_bytes else 0)
            size, books.odd_bytes = shared // count, shared % count
        if size != run_size:  # or this queue shares the run of the last one
            run, run_size = (
                (index, command_offset, 0, count, 0, 0, (0, 0, size) if size else PLAIN_TRAITS),
                size,
            )
        if options is not None and options.source_uid:
            for first, last in admit_numbered(queue, run, options, sizes, meta, engine, data):
                rejected.append((first, last, queue.uid, True))
            continue
        live[index] = live[index] + count if index in live else count
        books.received += count
        queue.stored_bytes += count * size
        if engine.observer.flagged:
            engine.observer.arrived(queue.uid, run, is_traced=queue.kind.HAS_COMPETING_CONSUMERS)
        if options is not None or not queue.skips_admission:
            for first, last in queue.kind.admit(
                queue, run, options, sizes, engine, data, is_warned=is_warned
            ):
                rejected.append((first, last, queue.uid, True))
        elif not queue.kind.try_deliver_directly(queue, engine, run):
            queue.put(run)
            if queue.consumers.with_credit or queue.consumers.with_read_ahead_credit or queue.is_timed:
                engine.follow_up(queue)
    return rejected


def reply_to_enqueue(
    engine: Engine,
    meta: ApplyContext,
    data: bytes,
    head: EnqueueHead,
    uids: tuple[int, ...],
    *,
    missing: int,
    rejected: list[Refusal],
) -> None:
    """`missing` of the `uids` are no queues here. If one has moved away, all messages count as rejected."""
    request_id, command_offset, count, options = head
    if request_id == NO_REFUSAL_EXPECTED_BIT and engine.version >= RELEASE_1_0:
        request_id = 0
    if missing and engine.inbox is not None:
        taken, effects = engine.inbox.receive(uids, data, command_offset, options)
        engine.effects.items += effects
        missing -= taken
    if missing and not engine.moved_away_uids.isdisjoint(uids):
        engine.has_refused_messages = True
        if options is not None and options.source_uid:  # a dead letter that is merely rejected may be dropped
            engine.effects.reply(meta, request_id, Rejection.MOVED)
        else:
            moved = [(0, count - 1, uid, False) for uid in uids if uid in engine.moved_away_uids]
            engine.effects.reply_overflowed(meta, request_id, _overflow_reply(engine, moved, count))
    elif rejected or meta.origin in engine.effects.unreported_overflows:
        engine.has_refused_messages = True
        engine.effects.reply_overflowed(meta, request_id, _overflow_reply(engine, rejected, count))
    elif request_id:
        engine.effects.reply(meta, request_id, missing)


def _overflow_reply(engine: Engine, rejected: list[Refusal], count: int) -> Overflowed:
    """A node of release 1.0 could not decode relayed refusals."""
    ranges = tuple(merge_ranges([each[:2] for each in rejected]))
    if count == 1 and engine.version >= Behaviour.RELEASE_1_3:
        return Overflowed(ranges, tuple(sorted(rejected)))
    return Overflowed(ranges, disjoint_refusals(rejected) if engine.version >= Behaviour.RELEASE_1_1 else ())
