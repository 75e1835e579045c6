"""The memory of one queue, by its holders. `tests/sim/checks/memory.py` compares it with the real objects."""

from itertools import chain
from sys import getsizeof
from typing import Final

from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dead_letter_outbox import NO_OUTBOX
from node.broker.queues.state.dedup import NO_DEDUP_WINDOW
from node.broker.queues.state.delayed import NO_DELAYED
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import RUN_MEMORY_BYTES
from node.broker.queues.state.unused import EMPTY_DICT
from node.sizes import NUMBER_BYTES, PAIR_BYTES, STRING_OVERHEAD_BYTES, Holder, Sizes

QUEUE_BYTES: Final = 1_100
"""An empty queue with one lane."""
PART_BYTES: Final = 1_100
"""Each of the parts that a queue has only if it uses them, while it is empty."""
KIND_BYTES: Final = 3 << 10
"""The same for a history, or an order by key."""
SETTINGS_BYTES: Final = 3 << 10
"""Beside the names in the arguments, which they have again. Queues with equal arguments mostly share them."""
LANE_BYTES: Final = 400
CONSUMER_BYTES: Final = 700
"""With its keys, and its places in the tables of its queue."""
_REFERENCE_BYTES: Final = 10
"""A place in a list, which grows in steps."""


def count_queue_memory(queue: Queue, sizes: Sizes) -> None:
    uid, consumers = queue.uid, queue.consumers
    arguments_bytes = len(queue.config.arguments)
    own_bytes = QUEUE_BYTES + LANE_BYTES * len(queue.by_priority) + PAIR_BYTES * len(queue.books.others)
    own_bytes += PART_BYTES * ((queue.delayed is not NO_DELAYED) + (queue.outbox is not NO_OUTBOX))
    if sizes.is_new(queue.config):
        own_bytes += PAIR_BYTES + arguments_bytes
    if sizes.is_new(queue.settings):
        own_bytes += SETTINGS_BYTES + arguments_bytes
    for window in queue.sources.values():
        own_bytes += PAIR_BYTES * (3 + len(window.taken) + len(window.refused))
    if queue.dedup_window is not NO_DEDUP_WINDOW:
        own_bytes += PART_BYTES
        sizes.add(Holder.DEDUP_IDS, queue.dedup_window.size_bytes, uid=uid)
    if queue.unique_ids is not None:
        sizes.add(Holder.MESSAGE_INDEX, queue.unique_ids.index_bytes, uid=uid)
    if not queue.has_no_message_state:
        own_bytes += KIND_BYTES * ((queue.kind.history is not None) + len(queue.kind.parked))
        queue.kind.count_memory(uid, sizes)
        sizes.add(Holder.MESSAGE_INDEX, _index_bytes(queue) - _shared_bytes(queue, sizes), uid=uid)
    sizes.add(Holder.QUEUES, own_bytes)
    if consumers.by_key or consumers.dirty:
        sizes.add(Holder.CONSUMERS, _consumers_bytes(queue), uid=uid)
        sizes.add(
            Holder.UNACKED_MESSAGES,
            sum([_unacked_index_bytes(each, sizes) for each in consumers.by_key.values()]),
            uid=uid,
        )


def _index_bytes(queue: Queue) -> int:
    """The runs that no consumer holds."""
    delayed, outbox, history = queue.delayed, queue.outbox, queue.kind.history
    runs = len(delayed.fresh) + len(delayed.blocks) + outbox.unpacked_count
    runs += len(queue.dirty_delayed) + len(queue.dirty_dead_letters)
    size_bytes = (RUN_MEMORY_BYTES + PAIR_BYTES) * runs
    blocks = [each.block for each in delayed.blocks.values()] + [block for _, block in outbox.blocks]
    for front in queue.ready_sources:
        size_bytes += front.unpacked_bytes
        blocks += front.blocks()
    if history is not None:
        size_bytes += history.unpacked_bytes
        blocks += chain(history.blocks(), history.saved.values())
    if queue.unique_ids is not None:
        blocks += queue.unique_ids.pages.values()
    for saved in queue.saved_blocks.values():
        size_bytes += PAIR_BYTES + getsizeof(saved)
        blocks += saved.values()
    if not blocks:
        return size_bytes
    distinct = dict(
        zip(map(id, blocks), blocks, strict=True)
    )  # a checkpoint keeps the ones that have changed
    return (
        size_bytes + sum(map(len, distinct.values())) + (STRING_OVERHEAD_BYTES + PAIR_BYTES) * len(distinct)
    )


def _shared_bytes(queue: Queue, sizes: Sizes) -> int:
    """What `_index_bytes` has counted although another queue of a fanout has the same objects."""
    runs = chain.from_iterable([lane.unpacked_new_runs() for lane in queue.in_order])
    pairs = chain(
        queue.delayed.fresh, queue.kind.history.unpacked_extents() if queue.kind.history is not None else ()
    )
    saved_bytes = RUN_MEMORY_BYTES - _REFERENCE_BYTES
    is_repeated = queue.saved_blocks and not sizes.is_new(queue.saved_blocks)
    tables = queue.saved_blocks.values() if is_repeated else ()
    blocks = {id(block): STRING_OVERHEAD_BYTES + len(block) for each in tables for block in each.values()}
    tables_bytes = sum([PAIR_BYTES + getsizeof(each) for each in tables]) + sum(blocks.values())
    return (
        tables_bytes
        + saved_bytes * sizes.count_already_seen(runs)
        + (saved_bytes + PAIR_BYTES) * sizes.count_already_seen(pairs)
    )


def _consumers_bytes(queue: Queue) -> int:
    consumers = queue.consumers
    rotations = [*consumers.with_credit.values(), *consumers.with_read_ahead_credit.values()]
    tables = (
        *(consumers.by_key, consumers.dirty, consumers.with_credit, consumers.with_read_ahead_credit),
        *(consumers.reading_ahead, consumers.pending_gets, consumers.by_name, consumers.changed_names),
    )
    tables_bytes = sum([getsizeof(each) for each in (*tables, *rotations) if each is not EMPTY_DICT])
    tables_bytes += PAIR_BYTES * len(consumers.by_name)
    names_bytes = sum(map(len, consumers.changed_names)) + PAIR_BYTES * len(consumers.changed_names)
    saved = consumers.removed.values()
    keys = len(consumers.dirty) + 2 * len(saved)
    return (
        tables_bytes
        + names_bytes
        + sum([CONSUMER_BYTES + len(each.name) for each in consumers.by_key.values()])
        + PAIR_BYTES * keys
        + 3 * NUMBER_BYTES * sum(map(len, saved))
    )


def _unacked_index_bytes(consumer: Consumer, sizes: Sizes) -> int:
    runs = sum(map(len, consumer.chunks.values()))
    shared = sizes.count_already_seen([run for _, run in next(iter(consumer.chunks.values()))]) if runs else 0
    pairs = (
        len(consumer.chunks)
        + 2 * len(consumer.dirty_chunks)
        + len(consumer.saved_chunks or ())
        + len(consumer.assigned_at)
        + len(consumer.sequences)
    )
    return (
        (RUN_MEMORY_BYTES + 3 * NUMBER_BYTES) * runs
        - (RUN_MEMORY_BYTES - _REFERENCE_BYTES) * shared
        + PAIR_BYTES * pairs
    )
