"""Drops the oldest messages of a history, by their age or the size of all."""

from typing import Final

from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings
from node.broker.queues.state.books import Exit
from node.broker.queues.state.history import BODY_MEASURE, HEAD_MEASURE, History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import size_of
from node.broker.version import Behaviour

SIZE_LIMIT_DIVISOR: Final = 1024
"""An extent with bodies of different sizes can only go as a whole. It takes at most this part of the size limit."""
HEADER_BUDGET_BYTES_MIN = 256 << 10
"""What a stream's messages have beside their bodies may take as much as its size limit again, and at least this."""
LONG_LIVED_BYTES_MIN = 64 << 20
"""With a lower size limit, the messages of a busy stream are gone before a store's journal would pass them on."""


def is_long_lived(settings: Settings) -> bool:
    return not 0 <= settings.bytes_max < LONG_LIVED_BYTES_MIN


def uneven_extent_bytes_max(settings: Settings) -> int:
    return settings.bytes_max // SIZE_LIMIT_DIVISOR if settings.bytes_max >= 0 else NEVER_REACHED_BYTES


def head_bytes_max(settings: Settings) -> int:
    """Of a stream with a size limit."""
    return max(settings.bytes_max, HEADER_BUDGET_BYTES_MIN)


def next_due(history: History, age_ms: int, end: int) -> int:
    """When the first message before the position `end` is too old. 0: there is none."""
    # On whole seconds, or an idle queue would need an entry for each message that ages.
    return -(-(history.first_ts + age_ms) // 1000) * 1000 if history.start < end else 0


def expired_end_position(history: History, age_ms: int, end: int, now: int) -> int:
    """The position, at most `end`, before which the messages are too old. 0: none is."""
    if history.first_ts + age_ms <= now and history.start < end:
        return min(history.position_at_time(now - age_ms + 1), end)
    return 0


def enforce_size(queue: Queue, history: History, version: int) -> None:
    """An extent with bodies of different sizes stays as long as some of its messages may be within the limit."""
    bytes_max = queue.settings.bytes_max
    if 0 <= bytes_max < history.size_bytes:
        excess = history.size_bytes - bytes_max
        end = history.position_after_bytes(excess, BODY_MEASURE, rounds_up=version < Behaviour.RELEASE_1_2)
        truncate(queue, history, end, Exit.RETENTION)
    if 0 <= bytes_max < history.head_bytes > HEADER_BUDGET_BYTES_MIN:
        excess = history.head_bytes - head_bytes_max(queue.settings)
        truncate(queue, history, history.position_after_bytes(excess, HEAD_MEASURE), Exit.RETENTION)


def truncate(queue: Queue, history: History, position: int, reason: Exit | None) -> int:
    """Drop the messages before a position, and return their number. No reason: they left when they were acked."""
    before, acked_bytes = history.count, history.acked_bytes
    runs, blocks = history.drop_before(position)
    if reason is not None:
        queue.count_exit(reason, before - history.count, runs, blocks)
    queue.gone += runs
    if blocks:
        queue.drop_blocks(blocks, acked_bytes - history.acked_bytes - size_of(runs))
    return before - history.count
