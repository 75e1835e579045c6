"""The rows of one queue. Most queues use few of their parts, and the others cost no call."""

from collections.abc import Iterator

from cluster.replication.steps import Steps
from cluster.replication.version import RELEASE_0_4
from node.broker.queues.checkpoint import blocks, consumers, duplicates, header, histories, layout
from node.broker.queues.checkpoint.layout import (
    HEADER,
    QUEUE_KEY,
    Rows,
    RunDecoder,
)
from node.broker.queues.kind import Blocks
from node.broker.queues.legacy import returned, unpacked
from node.broker.queues.state.dedup import NO_DEDUP_WINDOW
from node.broker.queues.state.pooled_log import join_pieces
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.unused import EMPTY_DICT


def all_rows(queue: Queue, packed: Blocks | None) -> list[tuple[bytes, bytes]]:
    """In no order. `packed` is the result of `blocks.pack`. None: the rows are without blocks and the pool of ids."""
    rows = cheap_rows(queue, packed)
    if packed is None and (unpooled := dict(duplicates.unpooled_chunks(queue))):
        rows = [(key, join_pieces(unpooled[key]) if key in unpooled else value) for key, value in rows]
    if queue.consumers.by_key:
        rows += [(key, consumers.encode_held(chunk)) for key, chunk in consumers.held_chunks(queue)]
    if not queue.has_no_message_state:
        rows += [(key, layout.encode_runs(runs)) for key, runs in returned.chunks(queue, packed or {})]
        rows += queue.kind.all_rows(queue.uid).items()
    if packed is None and queue.unique_ids is not None and queue.unique_ids.count:
        rows += blocks.all_rows(queue, {(layout.UNIQUE_IDS, 0): {0: queue.unique_ids.all_records()}})
    return rows


def cheap_rows(queue: Queue, packed: Blocks | None) -> list[tuple[bytes, bytes]]:
    """Without those that take long to encode: held runs, returned runs outside blocks, and the names of a stream."""
    rows = [(QUEUE_KEY.pack(b"Q", queue.uid, HEADER), header.encode(queue))]
    if queue.has_ended or queue.is_sealed:
        rows.append((_ended_or_sealed_key(queue), b""))
    if queue.consumers.by_key or queue.consumers.pause is not None:
        rows += consumers.all_rows(queue)
    if queue.sources or queue.dedup_window is not NO_DEDUP_WINDOW:
        rows += duplicates.all_rows(queue)
    if not queue.has_no_message_state:
        rows += unpacked.all_rows(queue) if packed is None else blocks.all_rows(queue, packed)
        rows += histories.all_rows(queue)
    if packed is None and queue.outbox.taken_back:
        rows += blocks.all_rows(queue, {(layout.TAKEN_BACK, 0): {0: queue.outbox.taken_back}})
    return rows


def _ended_or_sealed_key(queue: Queue) -> bytes:
    return QUEUE_KEY.pack(b"Q", queue.uid, layout.ENDED if queue.has_ended else layout.SEALED)


def prepare_full_checkpoint(queue: Queue, version: int) -> None:
    """Prepare a queue for a checkpoint that replaces all rows."""
    queue.uses_blocks = version >= RELEASE_0_4
    queue.saved_blocks = (
        blocks.pack(queue, version) if queue.uses_blocks and _has_blocks(queue) else EMPTY_DICT
    )
    if queue.base.returned.run_count or queue.base.returned_saved_count or queue.by_priority:
        returned.mark_saved(queue, version)
    _mark_saved(queue)


def add_changes(queue: Queue, rows: Rows, version: int) -> None:
    """Add the rows that differ from the store. The caller must write them."""
    if version >= RELEASE_0_4 and not queue.uses_blocks:
        rows.update(dict.fromkeys(unpacked.saved_keys(queue)))
        queue.uses_blocks = True
    rows[QUEUE_KEY.pack(b"Q", queue.uid, HEADER)] = header.encode(queue)
    if queue.has_ended or queue.is_sealed:
        rows[_ended_or_sealed_key(queue)] = b""
    if queue.base.returned.run_count or queue.base.returned_saved_count or queue.by_priority:
        returned.add_changes(queue, rows, version)
    if not queue.uses_blocks:
        unpacked.add_changes(queue, rows)
    elif queue.saved_blocks or _has_blocks(queue):
        blocks.add_changes(queue, rows, version)
    if queue.consumers.dirty or queue.consumers.pause is not queue.saved_pause:
        consumers.add_changes(queue, rows)
    if queue.dirty_sources or queue.dedup_window is not NO_DEDUP_WINDOW:
        duplicates.add_changes(queue, rows)
    if queue.kind.history is not None:
        histories.add_changes(queue, rows)
    _mark_changes_saved(queue)


def _has_blocks(queue: Queue) -> bool:
    return bool(
        queue.ready_count
        or queue.delayed.count
        or queue.outbox.run_count
        or queue.outbox.waiting
        or queue.outbox.taken_back
        or queue.kind.parked
        or queue.unique_ids
    )


def saved_keys(queue: Queue) -> Iterator[bytes]:
    """Yield the keys of all rows that the store may have of a queue, but for those of `Kind.saved_keys`."""
    yield QUEUE_KEY.pack(b"Q", queue.uid, HEADER)
    if queue.has_ended or queue.is_sealed:
        yield _ended_or_sealed_key(queue)
    for part in (returned, blocks if queue.uses_blocks else unpacked, consumers, duplicates, histories):
        yield from part.saved_keys(queue)


def legacy_keys(queue: Queue) -> Iterator[bytes]:
    """Yield those of `saved_keys` that the first checkpoint of the queue at `Behaviour.RELEASE_1_2` deletes."""
    yield from returned.saved_keys(queue)
    if not queue.uses_blocks:
        yield from unpacked.saved_keys(queue)


def read(queue: Queue, section: int, key: bytes, value: bytes, decoder: RunDecoder) -> None:
    match section:
        case (
            layout.READY_BLOCK
            | layout.RETURNED_BLOCK
            | layout.DELAYED_BLOCK
            | layout.DELAYED_TAKEN
            | layout.DEAD_LETTER_BLOCK
            | layout.WAITING_BLOCK
            | layout.WAITING_LINES
            | layout.TAKEN_BACK
            | layout.KEY_ORDER
            | layout.UNIQUE_IDS
        ):
            blocks.read_block(queue, key, value)
        case layout.READY | layout.DELAYED | layout.DEAD_LETTER:
            unpacked.read(queue, section, key, value, decoder)
        case layout.RETURNED:
            returned.read_returned(queue, key, value, decoder)
        case layout.CONSUMER:
            consumers.read_consumer(queue, key, value)
        case layout.HELD:
            consumers.read_held(queue, key, value, decoder)
        case layout.PAUSE:
            consumers.read_pause(queue, value)
        case layout.ENDED:
            queue.has_ended = True
        case layout.SEALED:
            queue.is_sealed = True
        case layout.DEDUP | layout.DEDUP_LIMITS | layout.DEDUP_STAMPS:
            duplicates.read_dedup(queue, key, value)
        case layout.SOURCE_WINDOW:
            duplicates.read_source_window(queue, key, value)
        case layout.HISTORY | layout.HISTORY_BLOCK | layout.STORED_OFFSET | layout.PUBLISHER:
            histories.read(queue, section, key, value)
        case _:
            raise unknown_row_error(key)


def unknown_row_error(key: bytes) -> ValueError:
    return ValueError(f"row {key!r} is not of a queue machine")


def finish_restore(queue: Queue, order: header.ConsumerOrder) -> Steps[None]:
    """Call this when a queue has read all its rows."""
    if queue.consumers.by_key:
        header.restore_consumer_order(queue, order)
    if queue.has_no_message_state and queue.dedup_window is NO_DEDUP_WINDOW:
        queue.saved_pause = queue.consumers.pause
        for consumer in queue.consumers.by_key.values():
            consumer.saved_chunks = ()
    else:
        yield from blocks.restore(queue)
        _mark_saved(queue)


def _mark_saved(queue: Queue) -> None:
    """Record that the store has exactly the present state of this queue."""
    for consumer in queue.consumers.by_key.values():
        consumer.mark_saved()
    if queue.kind.history is not None:
        histories.mark_saved(queue)
    _mark_changes_saved(queue)


def _mark_changes_saved(queue: Queue) -> None:
    if not queue.uses_blocks:
        for lane in queue.in_order:
            unpacked.mark_saved(lane)
    if queue.dedup_window is not NO_DEDUP_WINDOW:
        queue.dedup_window.mark_saved()
    queue.saved_pause = queue.consumers.pause
    queue.dirty_dead_letters = queue.dirty_delayed = queue.dirty_sources = EMPTY_DICT
    queue.consumers.mark_saved()
    queue.shrink()
