"""The books of a queue in JSON: what has come in, what waits, and what has left, by reason."""

from typing import Any, Final

from node.broker.metadata.records import QueueRecord
from node.broker.queues.books_summary import BooksSummary
from node.broker.queues.state.books import (
    DEAD_LETTERED_EXITS,
    EXITS_FROM_OUTBOX,
    EXITS_FROM_QUEUE,
    LOSS_EXITS,
)
from node.management.queries import read_row
from node.management.stats.replicas import QueueStats

LOSS_FIELDS: Final = ("messages_lost", "messages_lost_recently")
"""The names of `QueueStats.losses`."""


def show_books(record: QueueRecord, queue_stats: QueueStats | None) -> dict[str, Any]:
    """With the parts of `message_bytes`. An exclusive queue does not see what goes straight to its consumer."""
    if queue_stats is None:
        return {}
    shown: dict[str, Any] = {}
    if queue_stats.ready_bytes is not None:
        shown["message_bytes_ready"] = queue_stats.ready_bytes
        shown["message_bytes_unacknowledged"] = queue_stats.unacked_bytes
    if queue_stats.books is None:
        return shown
    books = read_row(BooksSummary, queue_stats.books)
    shown |= zip(LOSS_FIELDS, queue_stats.losses or (0, 0), strict=True)
    shown["books"] = {
        "since_ms": books.since_ms,
        "opening": books.opening,
        "received": books.received,
        "replayed": books.replayed,
        "waiting": books.waiting,
        "left": books.by_reason(EXITS_FROM_QUEUE),
        "dead_lettered": books.by_reason(DEAD_LETTERED_EXITS),
        "outbox": {
            "opening": books.opening_outbox,
            "waiting": books.in_outbox,
            "left": books.by_reason(EXITS_FROM_OUTBOX),
        },
        "lost": books.by_reason(LOSS_EXITS),
        "last_lost_at_ms": books.last_lost_ms or None,
        "is_complete": not record.exclusive,
    }
    return shown
