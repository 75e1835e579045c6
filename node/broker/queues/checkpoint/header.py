"""The header row of a queue: its counters, configuration, books, lanes, and the order of its consumers."""

import struct
from collections.abc import Callable
from typing import Any, NamedTuple

from node.broker.queue_arguments import Settings
from node.broker.queues.checkpoint.layout import ROW_VERSION
from node.broker.queues.commands import QueueConfig
from node.broker.queues.kind import Kind
from node.broker.queues.state.books import Books
from node.broker.queues.state.consumer import ConsumerKey
from node.broker.queues.state.consumer_set import ConsumersByPriority
from node.broker.queues.state.queue import Queue

HEADER_VALUE = struct.Struct(">BQQQHQIBI")
"""Version, consumers ever attached, next dead letter, last use, origin and id of the active consumer, bytes of the
config, number of lanes, number of priorities in `with_credit`."""
HAS_BOOKS = 0x80
"""Added to the version: the books follow the config (`Behaviour.RELEASE_1_0`)."""
HAS_MOVED = 0x40
"""Added to the version: `Queue.seal_count` follows the books (`Behaviour.RELEASE_1_1`)."""
SEAL_COUNT = struct.Struct(">Q")
LANE_HEAD = struct.Struct(">BQ")  # priority, head position
ROUND_ROBIN_HEAD = struct.Struct(">iI")  # priority, consumers
CONSUMER_KEY_STRUCT = struct.Struct(">HQ")
REVISION_BACKFILL_STRUCT = struct.Struct(">QQQ")
"""Revision, first and last entry to backfill; `with_read_ahead_credit` follows. A header has this part only if the
queue's arguments were changed online, or if consumers have read-ahead credit."""

KindFor = Callable[[Settings], Kind[Queue, Any]]
"""`kinds.kind_for`. The kinds import these modules."""


class ConsumerOrder(NamedTuple):
    """The consumers that a header refers to.

    Their own rows come later, so `restore_consumer_order` resolves the keys at the end.
    """

    active: ConsumerKey | None
    with_credit: dict[int, list[ConsumerKey]]
    with_read_ahead_credit: dict[int, list[ConsumerKey]]


_NO_ORDER = ConsumerOrder(None, {}, {})


def encode(queue: Queue) -> bytes:
    config, consumers = queue.config.encode(), queue.consumers
    origin, active = consumers.active.key if consumers.active is not None else (0, 0)
    parts = [
        HEADER_VALUE.pack(
            ROW_VERSION + (HAS_BOOKS if queue.books.since_ms else 0) + (HAS_MOVED if queue.seal_count else 0),
            consumers.attached_ever,
            queue.outbox.next_number,
            queue.used_ts,
            origin,
            active,
            len(config),
            len(queue.by_priority),
            len(consumers.with_credit),
        ),
        config,
        queue.books.encode() if queue.books.since_ms else b"",
    ]
    if queue.seal_count:
        parts.append(SEAL_COUNT.pack(queue.seal_count))
    for lane in queue.in_order:
        parts += (LANE_HEAD.pack(lane.priority, lane.head),)
    if consumers.with_credit:
        _add_rotations(consumers.with_credit, parts)
    if queue.revision or consumers.with_read_ahead_credit:
        parts.append(REVISION_BACKFILL_STRUCT.pack(queue.revision, *queue.backfill_pending))
        _add_rotations(consumers.with_read_ahead_credit, parts)
    return b"".join(parts)


def decode(uid: int, value: bytes, kind_for: KindFor, *, in_blocks: bool) -> tuple[Queue, ConsumerOrder]:
    version, ever, next_number, used_ts, origin, active, config_bytes, lanes, rotations = (
        HEADER_VALUE.unpack_from(value)
    )
    if version & ~(HAS_BOOKS | HAS_MOVED) != ROW_VERSION:
        raise ValueError(f"row of queue {uid} has version {version}, this is {ROW_VERSION}")
    at = HEADER_VALUE.size + config_bytes
    config = QueueConfig.decode(value[HEADER_VALUE.size : at])
    books, at = Books.decode(value, at) if version & HAS_BOOKS else (Books(), at)
    queue = Queue(uid, config, kind_for(config.settings), in_blocks, books)
    queue.consumers.attached_ever, queue.used_ts = ever, used_ts
    if version & HAS_MOVED:
        (queue.seal_count,) = SEAL_COUNT.unpack_from(value, at)
        at += SEAL_COUNT.size
    if next_number != queue.outbox.next_number:
        queue.ensure_outbox().next_number = next_number
    for _ in range(lanes + 1):
        priority, head = LANE_HEAD.unpack_from(value, at)
        queue.lane(priority).head = head
        at += LANE_HEAD.size
    if at == len(value) and not (origin or active):
        return queue, _NO_ORDER
    order = ConsumerOrder((origin, active) if origin or active else None, {}, {})
    for _ in range(rotations):
        at = _decode_rotation(value, at, order.with_credit)
    if at < len(value):
        queue.revision, first, last = REVISION_BACKFILL_STRUCT.unpack_from(value, at)
        queue.backfill_pending = (first, last)
        at += REVISION_BACKFILL_STRUCT.size
    while at < len(value):
        at = _decode_rotation(value, at, order.with_read_ahead_credit)
    return queue, order


def restore_consumer_order(queue: Queue, order: ConsumerOrder) -> None:
    """Put the restored consumers of a queue in their order."""
    consumers, by_key = queue.consumers, queue.consumers.by_key
    for priority, keys in order.with_credit.items():
        consumers.with_credit[priority] = [by_key[key] for key in keys]
        for key in keys:
            by_key[key].has_credit = True
    for priority, keys in order.with_read_ahead_credit.items():
        consumers.with_read_ahead_credit |= {priority: [by_key[key] for key in keys]}
        for key in keys:
            by_key[key].has_read_ahead_credit = True
    if order.active is not None:
        consumers.active = by_key[order.active]
    consumers.index()


def _add_rotations(rotations: ConsumersByPriority, parts: list[bytes]) -> None:
    for priority in sorted(rotations, reverse=True) if len(rotations) > 1 else rotations:
        parts.append(ROUND_ROBIN_HEAD.pack(priority, len(rotations[priority])))
        for consumer in rotations[priority]:
            parts += (CONSUMER_KEY_STRUCT.pack(*consumer.key),)


def _decode_rotation(value: bytes, at: int, rotations: dict[int, list[ConsumerKey]]) -> int:
    """Add the consumers of one priority to `rotations`. Returns the offset after them."""
    priority, size = ROUND_ROBIN_HEAD.unpack_from(value, at)
    start = at + ROUND_ROBIN_HEAD.size
    stop: int = start + size * CONSUMER_KEY_STRUCT.size
    rotations[priority] = list(CONSUMER_KEY_STRUCT.iter_unpack(value[start:stop]))
    return stop
