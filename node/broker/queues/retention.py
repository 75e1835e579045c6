"""Drops the oldest messages of a history, by their age or the size of all. What a reader holds stays readable."""

from typing import Final

from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue

PRECISION: Final = 1024
"""An extent with bodies of different sizes can only go as a whole. It takes at most this part of the size limit."""


def uneven_bytes_max(settings: Settings) -> int:
    return settings.bytes_max // PRECISION if settings.bytes_max >= 0 else NEVER_REACHED_BYTES


def enforce_age(queue: Queue, history: History, now: int) -> None:
    age_ms = queue.settings.retention_ms
    if history.first_ts + age_ms <= now and history.start < (end := queue.ageing_end(history)):
        truncate(queue, history, min(history.position_at(now - age_ms + 1), end))


def enforce_size(queue: Queue, history: History) -> None:
    if 0 <= queue.settings.bytes_max < history.size_bytes:
        truncate(queue, history, history.position_within(queue.settings.bytes_max))


def truncate(queue: Queue, history: History, position: int) -> int:
    """Drop the messages before a position, and return their number."""
    before = history.count
    runs, blocks = history.drop_before(position)
    queue.gone += runs
    queue.gone_blocks += blocks
    return before - history.count
