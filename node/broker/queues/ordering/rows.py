"""The rows of keys and limits. `blocks` saves them like its own. With order alone, an empty queue has none."""

import struct
from array import array
from itertools import chain

from cluster.replication.steps import Steps
from node.broker.queues.checkpoint.blocks import add_to_ready_counts, validated_block
from node.broker.queues.checkpoint.layout import KEY_ORDER
from node.broker.queues.kind import Blocks
from node.broker.queues.ordering.key_order import KeyBackfill, KeyOrder
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.state import columns, packed
from node.broker.queues.state.parked_reference import Block
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.sorted_records import ByKey, packed_if_large, sorted_items

HEAD_PART, BUSY_SINCE_PART, PARKED_RUNS_PART, PARKED_SLOTS_PART, KEY_SPANS_PART, KEY_SEGMENTS_PART = [
    (KEY_ORDER, part) for part in range(6)
]
CURSORS_PART, RATE_CLOCK_PART, BUCKETS_PART = [(KEY_ORDER, part) for part in range(6, 9)]
HEAD_VALUE = struct.Struct(">QB")  # the next parked position, `KeyBackfill`
CLOCK_VALUE = struct.Struct(">QQQ")  # of `Limits`: `now_ns`, `served_ts`, `state`


def state_blocks(order: KeyOrder, limits: Limits) -> Blocks:
    blocks = order.parked.all_blocks()
    return {
        HEAD_PART: {0: HEAD_VALUE.pack(order.parked.end, order.rekeying)}
        if blocks or order.is_rekeying
        else {},
        BUSY_SINCE_PART: _encode_table(order.since),
        CURSORS_PART: _encode_table(order.cursors),
        RATE_CLOCK_PART: {0: CLOCK_VALUE.pack(limits.now_ns, limits.served_ts, limits.state)}
        if limits.served_ts
        else {},
        BUCKETS_PART: limits.buckets.pack(),
        PARKED_RUNS_PART: {number: block.runs for number, block in blocks.items()},
        PARKED_SLOTS_PART: {number: block.slots for number, block in blocks.items()},
    }


def _encode_table(table: ByKey) -> dict[int, bytes]:
    numbers = array("Q", chain.from_iterable(sorted_items(table)))
    return {0: columns.encode([numbers[::2], numbers[1::2]])} if numbers else {}


def _decode_table(values: dict[int, bytes]) -> Steps[ByKey]:
    table: ByKey = {}
    for block in values.values():
        count = columns.record_count(validated_block(block, 2))
        for at in range(0, count, columns.CHUNK_RECORDS):
            part = columns.select(block, [(at, min(at + columns.CHUNK_RECORDS, count))])
            table.update(zip(*columns.decode(part, 2), strict=True))
            table = packed_if_large(table)
            yield
    return table


def key_index_blocks(order: KeyOrder) -> Blocks:
    """Like `state_blocks`, for the index of parked messages.

    It follows from the other rows, and replicas may differ.
    """
    if not order.parked.count:
        return {}
    spans, segments = order.parked.by_key.pack()
    return {KEY_SPANS_PART: {0: spans}, KEY_SEGMENTS_PART: segments}


def restore(queue: Queue, order: KeyOrder, limits: Limits) -> Steps[None]:
    saved = queue.saved_blocks
    for value in saved.get(HEAD_PART, {}).values():
        order.parked.end, rekeying = HEAD_VALUE.unpack(value)
        order.rekeying = KeyBackfill(rekeying)
    order.since = yield from _decode_table(saved.get(BUSY_SINCE_PART, {}))
    order.restore_cursors(dict((yield from _decode_table(saved.get(CURSORS_PART, {})))))
    for value in saved.get(RATE_CLOCK_PART, {}).values():
        limits.now_ns, limits.served_ts, limits.state = CLOCK_VALUE.unpack(value)
    for number, block in sorted(saved.get(BUCKETS_PART, {}).items()):
        limits.buckets.restore(number, validated_block(block, 2))
        yield
    runs, slots = saved.get(PARKED_RUNS_PART, {}), saved.get(PARKED_SLOTS_PART, {})
    for block in runs.values():
        add_to_ready_counts(queue, validated_block(block, packed.RUN_COLUMN_COUNT))
        yield
    if any(columns.record_count(runs[number]) != len(slots.get(number, b"")) for number in runs):
        raise ValueError(f"queue {queue.uid} has parked runs without their positions")
    index = (saved[KEY_SPANS_PART][0], saved[KEY_SEGMENTS_PART]) if KEY_SPANS_PART in saved else None
    order.parked.restore({number: Block(runs[number], slots[number]) for number in runs}, index)
