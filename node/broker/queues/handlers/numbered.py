"""Admits numbered messages: each once, and those of a link in order."""

from typing import Final

from cluster.replication.state_machine import ApplyContext
from node.broker.queues.commands import MessageOptions, Range, merge_ranges
from node.broker.queues.commands.framing import MalformedCommand, decode_exact
from node.broker.queues.commands.links import SKIP_NUMBERS_STRUCT
from node.broker.queues.commands.special_ids import LINKED, SOURCE_NUMBER_LIMIT
from node.broker.queues.engine import Engine
from node.broker.queues.handlers.admission import is_linked
from node.broker.queues.handlers.move_target import MovedCommand
from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, SIZE, TRAITS, Run, first_part, last_part
from node.broker.queues.state.sequence_window import SequenceWindow
from node.broker.version import Behaviour

SEQUENCES_MAX: Final = 4_096
SEQUENCE_RETENTION_MS: Final = 7 * 24 * 3_600_000
"""Nobody tells a queue that a link's sequence has ended. It keeps the latest ones, and those at least so long."""


def admit_numbered(  # noqa: PLR0917 - as `admit`
    queue: Queue,
    run: Run,
    options: MessageOptions,
    sizes: list[int],
    meta: ApplyContext,
    engine: Engine,
    data: bytes,
) -> list[Range]:
    """Admit the messages of a command that are new to the queue, and count them as live. Returns the rejected ones."""
    base, live, is_ordered = options.source_seq, engine.refcounts.recent, is_linked(options, engine)
    if is_ordered and options.source_uid not in queue.sources:
        _evict_sequences(engine, queue, meta.ts)
    window = _source_window(engine, queue, options.source_uid)
    rejected: list[Range] = []
    counts_duplicates = (
        queue.unique_ids is not None and not is_ordered and engine.version >= Behaviour.RELEASE_1_2
    )
    duplicates = queue.books.others.get(Exit.DUPLICATE, 0) if counts_duplicates else 0
    moved = MovedCommand(queue, run, options, sizes, engine, data) if options.move is not None else None

    def store(first_record: int, last_record: int) -> list[Range]:
        part = first_part(last_part(run, first_record), last_record - first_record + 1)
        live[meta.index] = live.get(meta.index, 0) + part[COUNT]
        queue.books.received += part[COUNT]
        queue.stored_bytes += part[COUNT] * part[TRAITS][SIZE]
        if engine.observer.flagged:
            engine.observer.arrived(queue.uid, part, is_traced=queue.kind.HAS_COMPETING_CONSUMERS)
        return queue.kind.admit(queue, part, options, sizes, engine, data)

    for first, last in window.accept(options.source_low, base, run[COUNT]):
        if is_ordered and not window.try_admit_in_order(first, last):
            overflow = [(first - base, last - base)]
        elif moved is not None:
            overflow = merge_ranges(moved.admit(window, first - base, last - base, store))
        else:
            overflow = store(first - base, last - base)
        for start, end in overflow:
            window.refuse(start + base, end + base, is_noted=is_ordered or moved is not None)
        rejected += overflow
    if is_ordered:
        window.used_ts = max(meta.ts, 1)
    if counts_duplicates:
        window.duplicates += queue.books.others.get(Exit.DUPLICATE, 0) - duplicates
    return rejected


def are_all_new(queue: Queue, options: MessageOptions) -> bool:
    """Whether `admit_numbered` would admit all messages of a command."""
    window = queue.sources.get(options.source_uid)
    return options.source_seq >= options.source_low and (
        window is None or window.are_new_and_in_order(options.source_seq)
    )


def record_accepted_numbers(engine: Engine, queues: list[Queue], options: MessageOptions, count: int) -> None:
    """Record the numbers of messages that `are_all_new` to these queues, and that they have taken."""
    source, is_ordered = options.source_uid, is_linked(options, engine)
    for queue in queues:
        if is_ordered and source not in queue.sources:
            _evict_sequences(engine, queue, engine.now)
        window = _source_window(engine, queue, source)
        window.accept(options.source_low, options.source_seq, count)
        if is_ordered:
            window.used_ts = max(engine.now, 1)


def skip_numbers(engine: Engine, meta: ApplyContext, data: bytes, body: int, end: int) -> None:
    uid, sequence, low = decode_exact(SKIP_NUMBERS_STRUCT, data, body, end)
    if engine.version < Behaviour.RELEASE_1_3 or sequence & LINKED != LINKED or low >= SOURCE_NUMBER_LIMIT:
        raise MalformedCommand
    if (queue := engine.queues.get(uid)) is not None and sequence in queue.sources:
        window = _source_window(engine, queue, sequence)
        window.accept(low, low, 0)
        window.used_ts = max(meta.ts, 1)
        engine.dirty.touch(uid)


def _source_window(engine: Engine, queue: Queue, source: int) -> SequenceWindow:
    window = queue.sources.get(source)
    if window is None:
        window = SequenceWindow()
        queue.sources |= {source: window}
        engine.add_dead_letter_target(queue, [source])
    queue.dirty_sources |= {source: None}
    return window


def _evict_sequences(engine: Engine, queue: Queue, now: int) -> None:
    by_age = sorted(
        [(window.used_ts, uid) for uid, window in queue.sources.items() if uid & LINKED == LINKED]
    )
    for at, (used_ts, uid) in enumerate(by_age):
        if len(by_age) - at < SEQUENCES_MAX and now - used_ts < SEQUENCE_RETENTION_MS:
            break
        _drop_sequence(engine, queue, uid)


def forget_sequences(engine: Engine, queue: Queue) -> int:
    """Forget which messages of links the queue has taken. Returns the number of their sequences."""
    uids = sorted([uid for uid in queue.sources if uid & LINKED == LINKED])
    for uid in uids:
        _drop_sequence(engine, queue, uid)
    return len(uids)


def _drop_sequence(engine: Engine, queue: Queue, uid: int) -> None:
    del queue.sources[uid]
    engine.remove_dead_letter_target(queue, uid)
    queue.dirty_sources |= {uid: None}
