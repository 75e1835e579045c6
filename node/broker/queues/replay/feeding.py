"""Takes the messages of a replay from the history, no faster than consumers have credit for them.

So they pass through their lane within one `apply`. A replay of millions unpacks no more than its consumers hold, and no
length limit sees it. Its messages go behind the returned ones of their priority, and before those never delivered.
"""

from collections.abc import Iterator
from itertools import chain, islice
from typing import Final

from node.broker.queues import read_ahead
from node.broker.queues.assignment import Assigned, assign
from node.broker.queues.state.history import Extent
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, PRIORITY, TRAITS

FED_RUNS_MAX: Final = 256
"""Most runs in one step. All of them are assigned, even beyond the budget of the entry."""


def serve(queue: Queue, slices_max: int, now: int, assigned: Assigned, *, allow_read_ahead: bool) -> int:
    """Take the place of `assign` until the replay ends. Returns the work done, in runs."""
    work = 0
    while queue.replay is not None and work < slices_max:
        reads_ahead = allow_read_ahead and read_ahead.is_worthwhile(queue)
        if not (credit := _credit(queue, reads_ahead=reads_ahead)):
            break
        others = queue.ready_count
        work += feed(queue, credit)
        while True:
            ahead = (
                len(queue.top().returned) or 1
            )  # with more slices, other messages could overtake the replay
            given = assign(queue, ahead, now, assigned, allow_read_ahead=reads_ahead, by_stretch=True)
            if not given:
                return work
            work += given
            if queue.ready_count <= others:
                break
    return work


def _credit(queue: Queue, *, reads_ahead: bool) -> int:
    consumers = queue.consumers
    if consumers.with_credit or not reads_ahead:
        return sum([each.window - each.unacked for each in chain(*consumers.with_credit.values())])
    rotations = consumers.with_read_ahead_credit.values()
    return sum([each.window + each.read_ahead - each.unacked for each in chain(*rotations)])


def feed_get(queue: Queue, more: int) -> int:
    """Prepare for a basic.get that asks for `more` as read-ahead. Returns how many of these it may take."""
    others = queue.ready_count
    if queue.consumers.pause is None:
        feed(queue, 1 + more if queue.settings.is_plain_fifo else 1)
    return max(queue.ready_count - others - 1, 0)


def feed(queue: Queue, count_max: int) -> int:
    """Make up to `count_max` messages ready, as far as they go before all ready ones. Returns the number of runs."""
    priority_min = queue.top().priority + bool(queue.top().returned) if queue.ready_count else 0
    stop = 0
    for extent in _pending(queue):
        if not count_max or extent.run[TRAITS][PRIORITY] < priority_min:
            break
        count = min(extent.run[COUNT], count_max)
        stop, count_max = extent.start + count, count_max - count
    return advance(queue, stop) if stop else 0


def _pending(queue: Queue) -> Iterator[Extent]:
    history, replay = queue.history, queue.replay
    assert history is not None
    assert replay is not None
    for extent in islice(history.extents(replay.position), FED_RUNS_MAX):
        if extent.start >= replay.stop:
            return
        yield extent.split(replay.stop)[0] if extent.end > replay.stop else extent


def advance(queue: Queue, stop: int) -> int:
    """Make the replay's messages before a position ready. Returns the number of their runs."""
    history, replay = queue.history, queue.replay
    assert history is not None
    assert replay is not None
    runs = sorted([extent.run for extent in history.replace(replay.position, stop, [])])
    queue.make_ready_again(runs)
    replay.position = stop
    replay.remaining -= sum([run[COUNT] for run in runs])
    if not replay.remaining:
        queue.end_replay()
    return len(runs)
