"""The rows of keys and limits. `blocks` saves them like its own. With order alone, an empty queue has none."""

import struct

from cluster.replication.steps import Steps
from node.broker.queues.checkpoint.blocks import checked, count_ready
from node.broker.queues.checkpoint.layout import ORDER
from node.broker.queues.kind import Blocks
from node.broker.queues.ordering.fair_order import FairOrder
from node.broker.queues.ordering.key_order import KeyBackfill, KeyOrder
from node.broker.queues.ordering.limits import Limits
from node.broker.queues.state import columns, packed
from node.broker.queues.state.parked_reference import Block
from node.broker.queues.state.queue import Queue

HEAD, SINCE, PARKED_RUNS, PARKED_SLOTS, KEY_SPANS, KEY_SEGMENTS = [(ORDER, part) for part in range(6)]
CURSORS, CLOCK, BUCKETS = [(ORDER, part) for part in range(6, 9)]
HEAD_VALUE = struct.Struct(">QB")  # the next parked position, `KeyBackfill`
CLOCK_VALUE = struct.Struct(">QQQ")  # of `Limits`: `now_ns`, `served_ts`, `state`


def values_of(order: KeyOrder, limits: Limits) -> Blocks:
    blocks = order.parked.all_blocks()
    return {
        HEAD: {0: HEAD_VALUE.pack(order.parked.end, order.rekeying)} if blocks or order.is_rekeying else {},
        SINCE: _encode_table(order.since),
        CURSORS: _encode_table(order.cursors) if isinstance(order, FairOrder) else {},
        CLOCK: {0: CLOCK_VALUE.pack(limits.now_ns, limits.served_ts, limits.state)}
        if limits.served_ts
        else {},
        BUCKETS: limits.buckets.pack(),
        PARKED_RUNS: {number: block.runs for number, block in blocks.items()},
        PARKED_SLOTS: {number: block.slots for number, block in blocks.items()},
    }


def _encode_table(table: dict[int, int]) -> dict[int, bytes]:
    keys = sorted(table)
    return {0: columns.encode([keys, [table[key] for key in keys]])} if keys else {}


def _decode_table(values: dict[int, bytes] | None) -> dict[int, int]:
    return dict(zip(*columns.decode(checked(values[0], 2), 2), strict=True)) if values else {}


def index_of(order: KeyOrder) -> Blocks:
    """Like `values_of`, for the index of parked messages. It follows from the other rows, and replicas may differ."""
    if not order.parked.count:
        return {}
    spans, segments = order.parked.by_key.pack()
    return {KEY_SPANS: {0: spans}, KEY_SEGMENTS: segments}


def restore(queue: Queue, order: KeyOrder, limits: Limits) -> Steps[None]:
    saved = queue.saved_blocks
    for value in saved.get(HEAD, {}).values():
        order.parked.end, rekeying = HEAD_VALUE.unpack(value)
        order.rekeying = KeyBackfill(rekeying)
    order.since = _decode_table(saved.get(SINCE))
    if isinstance(order, FairOrder):
        order.restore_cursors(_decode_table(saved.get(CURSORS)))
    for value in saved.get(CLOCK, {}).values():
        limits.now_ns, limits.served_ts, limits.state = CLOCK_VALUE.unpack(value)
    for number, block in sorted(saved.get(BUCKETS, {}).items()):
        limits.buckets.restore(number, checked(block, 2))
        yield
    runs, slots = saved.get(PARKED_RUNS, {}), saved.get(PARKED_SLOTS, {})
    for block in runs.values():
        count_ready(queue, checked(block, packed.FIELDS))
        yield
    if any(columns.length(runs[number]) != len(slots.get(number, b"")) for number in runs):
        raise ValueError(f"queue {queue.uid} has parked runs without their positions")
    index = (saved[KEY_SPANS][0], saved[KEY_SEGMENTS]) if KEY_SPANS in saved else None
    order.parked.restore({number: Block(runs[number], slots[number]) for number in runs}, index)
