"""The memory of one queue, by its holders. `tests/sim/checks/memory.py` compares it with the real objects."""

from itertools import chain
from sys import getsizeof
from typing import Final

from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import RUN_BYTES
from node.sizes import NUMBER_BYTES, PAIR_BYTES, TEXT_BYTES, Holder, Sizes

QUEUE_BYTES: Final = 6 << 10
"""An empty queue with one lane."""
SETTINGS_BYTES: Final = 3 << 10
"""Beside the names in the arguments, which they have again. Queues with equal arguments mostly share them."""
LANE_BYTES: Final = 1_800
CONSUMER_BYTES: Final = 2_000
"""With its keys, and its places in the tables of its queue."""


def count_queue(queue: Queue, sizes: Sizes) -> None:
    uid, consumers = queue.uid, queue.consumers
    arguments_bytes = len(queue.config.arguments)
    own_bytes = QUEUE_BYTES + arguments_bytes + LANE_BYTES * len(queue.by_priority)
    if sizes.is_new(queue.settings):
        own_bytes += SETTINGS_BYTES + arguments_bytes
    for window in queue.sources.values():
        own_bytes += PAIR_BYTES * (3 + len(window.taken) + len(window.refused))
    sizes.add(Holder.DEDUP_IDS, queue.dedup_window.size_bytes, uid=uid)
    queue.kind.count_memory(uid, sizes)
    sizes.add(Holder.QUEUES, own_bytes)
    sizes.add(Holder.MESSAGE_INDEX, _index_bytes(queue), uid=uid)
    if consumers.attached_ever or consumers.by_key or consumers.dirty:
        sizes.add(Holder.CONSUMERS, _consumers_bytes(queue), uid=uid)
        sizes.add(Holder.UNACKED_MESSAGES, sum(map(_held_bytes, consumers.by_key.values())), uid=uid)


def _index_bytes(queue: Queue) -> int:
    """The runs that no consumer holds."""
    delayed, outbox, history = queue.delayed, queue.outbox, queue.kind.history
    runs = len(delayed.fresh) + len(delayed.blocks) + outbox.loose_count
    runs += len(queue.dirty_delayed) + len(queue.dirty_dead_letters)
    size_bytes = (RUN_BYTES + PAIR_BYTES) * runs
    blocks = [each.block for each in delayed.blocks.values()] + [block for _, block in outbox.blocks]
    for front in queue.fronts:
        size_bytes += front.loose_bytes
        blocks += front.blocks()
    if history is not None:
        size_bytes += history.loose_bytes
        blocks += chain(history.blocks(), history.saved.values())
    for saved in queue.saved_blocks.values():
        size_bytes += PAIR_BYTES + getsizeof(saved)
        blocks += saved.values()
    if not blocks:
        return size_bytes
    distinct = dict(
        zip(map(id, blocks), blocks, strict=True)
    )  # a checkpoint keeps the ones that have changed
    return size_bytes + sum(map(len, distinct.values())) + (TEXT_BYTES + PAIR_BYTES) * len(distinct)


def _consumers_bytes(queue: Queue) -> int:
    consumers = queue.consumers
    rotations = [*consumers.with_credit.values(), *consumers.with_read_ahead_credit.values()]
    tables = (consumers.by_key, consumers.dirty, consumers.reading_ahead, consumers.pending_gets)
    tables_bytes = sum(map(getsizeof, (*tables, *rotations, consumers.by_name, consumers.changed_names)))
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


def _held_bytes(consumer: Consumer) -> int:
    runs = sum(map(len, consumer.chunks.values()))
    pairs = (
        len(consumer.chunks)
        + len(consumer.dirty_chunks)
        + len(consumer.assigned_at)
        + len(consumer.sequences)
    )
    return (RUN_BYTES + 3 * NUMBER_BYTES) * runs + PAIR_BYTES * pairs
