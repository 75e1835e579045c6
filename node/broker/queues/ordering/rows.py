"""The rows of an ordered queue. `blocks` saves them like its own. A queue without messages has none."""

import struct

from node.broker.queues.checkpoint.blocks import checked, count_ready
from node.broker.queues.checkpoint.layout import ORDER
from node.broker.queues.kind import Blocks
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.state import columns, packed
from node.broker.queues.state.parked import Block
from node.broker.queues.state.queue import Queue

HEAD, SINCE, PARKED_RUNS, PARKED_SLOTS, KEY_SPANS, KEY_SEGMENTS = [(ORDER, part) for part in range(6)]
HEAD_VALUE = struct.Struct(">Q?")  # the next parked position, `is_rekeying`


def values_of(order: KeyOrder) -> Blocks:
    blocks, keys = order.parked.all_blocks(), sorted(order.since)
    return {
        HEAD: {0: HEAD_VALUE.pack(order.parked.end, order.is_rekeying)}
        if blocks or order.is_rekeying
        else {},
        SINCE: {0: columns.encode([keys, [order.since[key] for key in keys]])} if keys else {},
        PARKED_RUNS: {number: block.runs for number, block in blocks.items()},
        PARKED_SLOTS: {number: block.slots for number, block in blocks.items()},
    }


def index_of(order: KeyOrder) -> Blocks:
    """Like `values_of`, for the index of parked messages. It follows from the other rows, and replicas may differ."""
    if not order.parked.count:
        return {}
    spans, segments = order.parked.by_key.pack()
    return {KEY_SPANS: {0: spans}, KEY_SEGMENTS: segments}


def restore(queue: Queue, order: KeyOrder) -> None:
    """The queue must have its consumers and delayed runs."""
    saved = queue.saved_blocks
    for value in saved.get(HEAD, {}).values():
        order.parked.end, order.is_rekeying = HEAD_VALUE.unpack(value)
    for value in saved.get(SINCE, {}).values():
        order.since = dict(zip(columns.column(checked(value, 2), 0), columns.column(value, 1), strict=True))
    runs, slots = saved.get(PARKED_RUNS, {}), saved.get(PARKED_SLOTS, {})
    for block in runs.values():
        count_ready(queue, checked(block, packed.FIELDS))
    if any(columns.length(runs[number]) != len(slots.get(number, b"")) for number in runs):
        raise ValueError(f"queue {queue.uid} has parked runs without their positions")
    index = (saved[KEY_SPANS][0], saved[KEY_SEGMENTS]) if KEY_SPANS in saved else None
    order.parked.restore({number: Block(runs[number], slots[number]) for number in runs}, index)
    order.index(queue.outstanding_runs())
