"""Decides which moved messages a queue can store without dropping any message, neither one of its own nor these."""

import sys
from enum import StrEnum

from node.broker.queue_arguments import NEVER_REACHED_BYTES, Settings
from node.broker.queues.retention import head_bytes_max
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import expiry_of


class Misfit(StrEnum):
    """Why a queue cannot take a moved message. The API shows the values."""

    FULL = "full"
    DUPLICATE = "duplicate"
    EXPIRES = "expires"


def takes_every_move(settings: Settings) -> bool:
    return not (has_length_limit(settings) or settings.is_unique or _drops_on_arrival(settings))


def has_length_limit(settings: Settings) -> bool:
    return settings.length_max >= 0 or 0 <= settings.bytes_max < NEVER_REACHED_BYTES


def _drops_on_arrival(settings: Settings) -> bool:
    return settings.ttl_ms == 0 and not (settings.dead_letters or settings.is_stream)


class MoveRoom:
    """What is left of a queue's limits after the messages so far. It does not change the queue."""

    __slots__ = ("_body_bytes", "_count", "_head_bytes", "_now", "_queue", "_unique_ids")

    def __init__(self, queue: Queue, now: int) -> None:
        self._queue = queue
        self._now = now
        self._unique_ids: set[bytes] = set()
        self._count = self._body_bytes = self._head_bytes = sys.maxsize
        settings, history = queue.settings, queue.kind.history
        if settings.is_stream and history is not None:
            if settings.bytes_max >= 0:
                self._body_bytes = settings.bytes_max - history.size_bytes
                self._head_bytes = head_bytes_max(settings) - history.head_bytes
            return
        if settings.length_max >= 0:
            self._count = settings.length_max - queue.ready_count
        if settings.bytes_max >= 0:
            self._body_bytes = settings.bytes_max - queue.ready_bytes

    def reserve(self, count: int, body_bytes: int) -> None:
        self._count -= count
        self._body_bytes -= body_bytes

    def take(self, *, body_bytes: int, head_bytes: int, unique_id: bytes, is_delayed: bool) -> Misfit | None:
        """Count the next message, or say why it does not fit. `unique_id` is a digest, and empty if there is none."""
        if _drops_on_arrival(self._queue.settings):
            return Misfit.EXPIRES
        if unique_id and self._is_taken(unique_id):
            return Misfit.DUPLICATE
        if not is_delayed:  # no limit counts those
            if self._count < 1 or body_bytes > self._body_bytes or head_bytes > self._head_bytes:
                return Misfit.FULL
            self._count -= 1
            self._body_bytes -= body_bytes
            self._head_bytes -= head_bytes
        self._unique_ids.add(unique_id)
        return None

    def _is_taken(self, unique_id: bytes) -> bool:
        ids = self._queue.unique_ids
        return ids is not None and (
            unique_id in self._unique_ids
            or any(not 0 < expiry_of(holder) <= self._now for holder in ids.holders(unique_id))
        )
