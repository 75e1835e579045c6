"""The memory of one queue, by its holders. `tests/sim/checks/memory.py` compares it with the real objects."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from itertools import chain
from sys import getsizeof
from typing import Final

from node.broker.queues.checkpoint import layout
from node.broker.queues.ordering.kind import KeyedKind
from node.broker.queues.ordering.rows import BUCKETS_PART, BUSY_SINCE_PART
from node.broker.queues.state.consumer import Consumer
from node.broker.queues.state.dedup import NO_DEDUP_WINDOW
from node.broker.queues.state.delayed import NO_DELAYED
from node.broker.queues.state.outbox import NO_OUTBOX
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
_HOLDER_BY_SECTION: Final = {
    (layout.DELAYED_BLOCK, 0): Holder.DELAYED_MESSAGES,
    (layout.DELAYED_TAKEN, 0): Holder.DELAYED_MESSAGES,
    (layout.DEAD_LETTER_BLOCK, 0): Holder.DEAD_LETTERS,
    (layout.WAITING_BLOCK, 0): Holder.DEAD_LETTERS,
    (layout.WAITING_LINES, 0): Holder.DEAD_LETTERS,
    (layout.TAKEN_BACK, 0): Holder.DEAD_LETTERS,
    BUCKETS_PART: Holder.KEY_RATES,
}
_SECTIONS_OF_ANY_MESSAGES: Final = ((layout.UNIQUE_IDS, 0), BUSY_SINCE_PART)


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
        sizes.add(_holder_of_most_messages(queue), queue.unique_ids.index_bytes, uid=uid)
    if not queue.has_no_message_state:
        own_bytes += KIND_BYTES * ((queue.kind.history is not None) + len(queue.kind.parked))
        queue.kind.count_memory(uid, sizes)
        _count_unpacked(queue, sizes)
        _count_blocks(queue, sizes)
    if queue.backfill_floors is not None:
        sizes.add(Holder.MESSAGE_INDEX, _floors_bytes(queue, queue.backfill_floors.blocks()), uid=uid)
    sizes.add(Holder.QUEUES, own_bytes)
    if consumers.by_key or consumers.dirty:
        sizes.add(Holder.CONSUMERS, _consumers_bytes(queue), uid=uid)
        sizes.add(
            Holder.UNACKED_MESSAGES,
            sum([_unacked_index_bytes(each, sizes) for each in consumers.by_key.values()]),
            uid=uid,
        )


def _holder_of_most_messages(queue: Queue) -> Holder:
    """It also gets the ids and the busy keys, which leave with their messages, wherever these are."""
    if queue.ready_count >= max(queue.delayed.count, queue.unacked_count):
        return Holder.MESSAGE_INDEX
    return Holder.DELAYED_MESSAGES if queue.delayed.count > queue.unacked_count else Holder.UNACKED_MESSAGES


def _holder_of_history(queue: Queue) -> Holder:
    return Holder.ACKED_MESSAGES if queue.kind.HAS_COMPETING_CONSUMERS else Holder.MESSAGE_INDEX


def _count_unpacked(queue: Queue, sizes: Sizes) -> None:
    """The runs that no consumer holds, and their keys. The queues of a fanout have the same objects, counted once."""
    uid, delayed, kind = queue.uid, queue.delayed, queue.kind
    pair_bytes = RUN_MEMORY_BYTES + PAIR_BYTES

    def add(holder: Holder, size_bytes: int, shared: Iterable[object], each_bytes: int) -> None:
        if size_bytes:
            sizes.add(
                holder,
                size_bytes - (each_bytes - _REFERENCE_BYTES) * sizes.count_already_seen(shared),
                uid=uid,
            )

    new_runs = chain.from_iterable([lane.unpacked_new_runs() for lane in queue.in_order])
    add(
        Holder.MESSAGE_INDEX,
        sum([each.unpacked_bytes for each in queue.ready_sources]),
        new_runs,
        RUN_MEMORY_BYTES,
    )
    delayed_count = len(delayed.fresh) + len(delayed.blocks) + len(queue.dirty_delayed)
    add(Holder.DELAYED_MESSAGES, pair_bytes * delayed_count, delayed.fresh, pair_bytes)
    add(
        Holder.DEAD_LETTERS,
        pair_bytes * (queue.outbox.unpacked_count + len(queue.dirty_dead_letters)),
        (),
        pair_bytes,
    )
    if (waiting := queue.outbox.waiting) is not None:
        lines_bytes = [
            PART_BYTES + PAIR_BYTES * len(key.targets) + (pair_bytes + PAIR_BYTES) * line.unpacked_count
            for key, line in waiting.lines.items()
        ]
        sizes.add(
            Holder.DEAD_LETTERS,
            PART_BYTES + 4 * PAIR_BYTES * len(waiting.targets) + sum(lines_bytes),
            uid=uid,
        )
    if (history := kind.history) is not None:
        add(_holder_of_history(queue), history.unpacked_bytes, history.unpacked_extents(), pair_bytes)
    if isinstance(kind, KeyedKind):
        sizes.add(_holder_of_most_messages(queue), kind.order.memory_bytes, uid=uid)
        holder = Holder.KEY_RATES if kind.limits.buckets.states else Holder.MESSAGE_INDEX
        sizes.add(holder, kind.limits.unpacked_bytes, uid=uid)


def _count_blocks(queue: Queue, sizes: Sizes) -> None:
    """With those of the last checkpoint, which stay until the next one. The queues of a fanout may share these."""
    blocks, counted = _blocks_by_holder(queue), set[int]()
    is_shared = queue.saved_blocks and not sizes.is_new(queue.saved_blocks)
    for section, saved in queue.saved_blocks.items():
        holder = _HOLDER_BY_SECTION.get(section, Holder.MESSAGE_INDEX)
        if section in _SECTIONS_OF_ANY_MESSAGES:
            holder = _holder_of_most_messages(queue)
        blocks[holder] += saved.values()
        if is_shared or not sizes.is_new(saved):
            counted.update(map(id, saved.values()))
        else:
            sizes.add(holder, PAIR_BYTES + getsizeof(saved), uid=queue.uid)
    for holder, some in blocks.items():
        distinct = dict(zip(map(id, some), some, strict=True))
        references_bytes = PAIR_BYTES * len(distinct)
        for each in counted:
            distinct.pop(each, None)
        own_bytes = sum(map(len, distinct.values())) + STRING_OVERHEAD_BYTES * len(distinct)
        sizes.add(holder, references_bytes + own_bytes, uid=queue.uid)


def _blocks_by_holder(queue: Queue) -> defaultdict[Holder, list[bytes]]:
    blocks, kind = defaultdict[Holder, list[bytes]](list), queue.kind
    for front in queue.ready_sources:
        blocks[Holder.MESSAGE_INDEX] += front.blocks()
    if queue.delayed.blocks:
        blocks[Holder.DELAYED_MESSAGES] += [each.block for each in queue.delayed.blocks.values()]
    if queue.outbox.blocks or queue.outbox.waiting is not None:
        blocks[Holder.DEAD_LETTERS] += queue.outbox.all_blocks()
    if queue.outbox.taken_back:
        blocks[Holder.DEAD_LETTERS].append(queue.outbox.taken_back)
    if kind.history is not None:
        blocks[_holder_of_history(queue)] += chain(kind.history.blocks(), kind.history.saved.values())
    if queue.unique_ids is not None:
        blocks[_holder_of_most_messages(queue)] += queue.unique_ids.pages.values()
    if isinstance(kind, KeyedKind):
        blocks[Holder.KEY_RATES] += kind.limits.buckets.blocks()
    return blocks


def _floors_bytes(queue: Queue, blocks: Collection[bytes]) -> int:
    """Until its next step, a backfill also keeps the blocks that the queue has replaced or dropped."""
    present = set(map(id, queue.blocks()))
    stale_bytes = sum([len(each) + STRING_OVERHEAD_BYTES for each in blocks if id(each) not in present])
    return LANE_BYTES + PAIR_BYTES * len(blocks) + stale_bytes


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
