"""Moves acknowledged messages into their queue's history, with their references and their share of `stored_bytes`."""

from node.broker.queues.state.history import History
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import PLAIN, Run


def retain(queue: Queue, runs: list[Run], now: int) -> None:
    if queue.history is None:
        queue.history = History()
    for run in runs:
        queue.history.append_joined(as_retained(run), now)


def as_retained(run: Run) -> Run:
    """A run as a replay delivers it: redelivered, without failures, and without its time of expiry."""
    index, offset, first, count, _, _, (priority, _, size) = run
    return (index, offset, first, count, 1, 0, (priority, 0, size) if priority or size else PLAIN)
