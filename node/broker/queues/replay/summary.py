"""What operators see of the history of a queue's acknowledged messages."""

from typing import Literal, NamedTuple

from node.broker.queues.replay.kind import ReplayableKind
from node.broker.queues.replay.replay import NO_REPLAY
from node.broker.queues.state.queue import Queue


class ReplayProgress(NamedTuple):
    """`remaining`: the messages that no consumer was assigned."""

    state: Literal["running", "done", "cancelled"]
    total: int
    remaining: int
    by: str
    started_ms: int


class HistorySummary(NamedTuple):
    """`oldest_ms`: the time of the oldest acknowledgement. `replay`: the last one."""

    messages: int = 0
    oldest_ms: int | None = None
    replay: ReplayProgress | None = None


def summarize_history(queue: Queue) -> HistorySummary | None:
    """None: the queue has never had such a history, or has ceased to keep one."""
    kind, history = queue.kind, queue.kind.history
    if history is None or not isinstance(kind, ReplayableKind) or not (history.count or queue.keeps_acked):
        return None
    if (replay := kind.replay) is NO_REPLAY:
        return HistorySummary(history.count, history.first_ts or None)
    progress = ReplayProgress(
        "running" if replay.remaining else "cancelled" if replay.cancelled else "done",
        replay.total,
        replay.undelivered,
        replay.by.decode(errors="replace"),
        replay.started_ts,
    )
    return HistorySummary(history.count, history.first_ts or None, progress)
