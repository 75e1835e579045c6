"""Moves acknowledged messages into their queue's history, with their references and their share of `stored_bytes`."""

from node.broker.queues import retention
from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import EXPIRES_AT, PLAIN, RANKED, TRAITS, Run


def retain(queue: Queue, runs: list[Run], now: int) -> None:
    """A queue that has ceased to retain messages takes back only those that it has replayed."""
    if queue.history is None:
        queue.history = History()
    for run in runs:
        if queue.retains_acked or run[TRAITS][EXPIRES_AT] in RANKED:
            queue.history.append_joined(as_retained(run), now)
        else:
            queue.gone.append(run)
    if queue.counts_bytes:
        retention.enforce_retained_bytes(queue, queue.history)


def as_retained(run: Run) -> Run:
    """A run as a replay delivers it: redelivered, without failures, and without its time of expiry."""
    index, offset, first, count, _, _, (priority, mark, size) = run
    mark = mark if mark in RANKED else 0
    return (index, offset, first, count, 1, 0, (priority, mark, size) if priority or mark or size else PLAIN)
