"""Drops the oldest messages of a history, by their age or the size of all."""

from typing import Final

from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings
from node.broker.queues.state.history import BODIES, HEADS, RETAINED, History
from node.broker.queues.state.queue import Queue

PRECISION: Final = 1024
"""An extent with bodies of different sizes can only go as a whole. It takes at most this part of the size limit."""
HEAD_BYTES_MIN = 256 << 10
"""What a stream's messages have beside their bodies may take as much as its size limit again, and at least this."""


def uneven_bytes_max(settings: Settings) -> int:
    return settings.bytes_max // PRECISION if settings.bytes_max >= 0 else NEVER_REACHED_BYTES


def enforce_age(queue: Queue, history: History, now: int) -> None:
    age_ms = queue.settings.retention_ms or history.kept_ms
    if history.first_ts + age_ms <= now and history.start < (end := queue.ageing_end(history)):
        truncate(queue, history, min(history.position_at(now - age_ms + 1), end))


def enforce_size(queue: Queue, history: History) -> None:
    bytes_max = queue.settings.bytes_max
    if 0 <= bytes_max < history.size_bytes:
        truncate(queue, history, history.position_behind(history.size_bytes - bytes_max, BODIES))
    if 0 <= bytes_max < history.head_bytes > HEAD_BYTES_MIN:
        excess = history.head_bytes - max(bytes_max, HEAD_BYTES_MIN)
        truncate(queue, history, history.position_behind(excess, HEADS))


def enforce_retained_bytes(queue: Queue, history: History) -> None:
    """The limit does not wait for a replay, which ends if it loses a message. Or a tenant could hold it off."""
    if 0 <= (bytes_max := queue.settings.retained_bytes_max) < history.retained_bytes:
        truncate(queue, history, history.position_behind(history.retained_bytes - bytes_max, RETAINED))


def follow_settings(queue: Queue, history: History, before: Settings) -> None:
    """What a queue has retained outlives the setting: another policy may have displaced that by accident."""
    if queue.settings.retain_acked:
        history.kept_ms = 0
    elif before.retain_acked and history.count:
        history.kept_ms = before.retention_ms
    enforce_retained_bytes(queue, history)


def truncate(queue: Queue, history: History, position: int) -> int:
    """Drop the messages before a position, and return their number."""
    before = history.count
    if (replay := queue.replay) is not None and replay.start < position:
        lost = history.count_between(replay.start, min(position, replay.stop))
        replay.remaining, replay.total = replay.remaining - lost, replay.total - lost
        replay.upcoming, replay.upcoming_count = [], 0
        if not replay.remaining:
            queue.end_replay()
    runs, blocks = history.drop_before(position)
    queue.gone += runs
    queue.gone_blocks += blocks
    if not history.count and queue.replay is None:
        history.kept_ms = 0
    return before - history.count
