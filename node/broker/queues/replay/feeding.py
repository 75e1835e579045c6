"""Takes the messages of a replay from the history, no faster than consumers have credit for them.

So they pass through their lane within one `apply`. A replay of millions unpacks no more than its consumers hold, and no
length limit sees it. Within a priority, only an older message that was returned goes before its messages.

A message that is acknowledged again goes to the end of the history, where its time belongs. It takes its rank along
(`runs.REPLAY_RANK_RANGE`), so that a later replay still has the order of the first acknowledgements.
"""

from itertools import chain
from typing import Final

from node.broker.queues import read_ahead
from node.broker.queues.engine import Engine
from node.broker.queues.fifo.assignment import assign
from node.broker.queues.replay.replay import Replay
from node.broker.queues.state.history import Extent
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import COUNT, PRIORITY, PRIORITY_MASK, TRAITS, Run, with_rank

FED_RUNS_MAX: Final = 256
"""Most runs in one step. All of them are assigned, even beyond the budget of the entry."""
CACHED_RUNS: Final = 1024
"""A ranked replay looks for so many more runs than it needs, because the search passes all blocks of its period."""


def serve(queue: Queue, replay: Replay, engine: Engine, *, allow_read_ahead: bool) -> None:
    """Take the place of `assign` until the replay ends."""
    now, assigned = engine.now, engine.effects.deliver
    while replay.remaining and engine.slices_left > 0:
        reads_ahead = allow_read_ahead and read_ahead.is_worthwhile(
            queue, queue.ready_count + replay.remaining
        )
        if not (credit := _total_consumer_credit(queue, reads_ahead=reads_ahead)):
            break
        others, lane = queue.ready_count, queue.top() if queue.ready_count else queue.base
        behind = len(lane.returned)
        engine.slices_left -= feed(queue, replay, credit)
        while True:
            top = queue.top()
            # With more slices, other messages could overtake the replay.
            ahead = max(len(top.returned) - (behind if top is lane else 0), 1)
            given = assign(
                queue,
                ahead,
                now,
                assigned,
                allow_read_ahead=reads_ahead,
                joins_adjacent=True,
                effects=engine.effects,
            )
            if not given:
                return
            engine.slices_left -= given
            if queue.ready_count <= others:
                break


def _total_consumer_credit(queue: Queue, *, reads_ahead: bool) -> int:
    consumers = queue.consumers
    if consumers.with_credit or not reads_ahead:
        return sum([each.window - each.unacked for each in chain(*consumers.with_credit.values())])
    rotations = consumers.with_read_ahead_credit.values()
    return sum([each.window + each.read_ahead - each.unacked for each in chain(*rotations)])


def feed_for_basic_get(queue: Queue, replay: Replay, more: int) -> int:
    """Prepare for a basic.get that asks for `more` as read-ahead. Returns how many of these it may take."""
    others = queue.ready_count
    if queue.consumers.pause is None:
        feed(queue, replay, 1 + more if queue.is_plain_fifo else 1)
    return max(queue.ready_count - others - 1, 0)


def feed(queue: Queue, replay: Replay, count_max: int) -> int:
    """Make up to `count_max` messages ready, as far as they go before all ready ones. Returns the number of runs."""
    top, extents = queue.top() if queue.ready_count else None, next_extents(replay, FED_RUNS_MAX)
    counts: dict[int, int] = {}
    for extent in extents:
        if not count_max or (top is not None and not _precedes(queue, extent.run, top)):
            break
        counts[extent.start] = min(extent.run[COUNT], count_max)
        count_max -= counts[extent.start]
    runs = take_from_history(queue, replay, counts) if counts else []
    queue.make_ready_again(sorted(runs))
    return len(runs)


def _precedes(queue: Queue, run: Run, lane: Lane) -> bool:
    priority = run[TRAITS][PRIORITY] & PRIORITY_MASK
    if priority != lane.priority:
        return queue.lane_rank(priority) > queue.lane_rank(lane.priority)
    return not lane.returned.run_count or run < lane.returned.oldest


def next_extents(replay: Replay, count_max: int) -> list[Extent]:
    """The next extents of the replay, at least one.

    Unless the replay is ranked, a later ack may have extended the last beyond its end.
    """
    history = replay.history
    if not replay.is_ranked:
        return history.window(replay.start, replay.stop, count_max)
    is_short = len(replay.upcoming) < count_max and replay.upcoming_count < replay.remaining
    if is_short or replay.rewrites != history.rewrites:
        replay.upcoming = history.lowest_ranked(replay.start, replay.stop, count_max + CACHED_RUNS)
        replay.upcoming_count = sum([extent.run[COUNT] for extent in replay.upcoming])
        replay.rewrites = history.rewrites
    return replay.upcoming[:count_max]


def take_from_history(queue: Queue, replay: Replay, counts: dict[int, int]) -> list[Run]:
    """Remove messages of `next_extents` extents from the history: by the `start` of each, how many of its
    first ones.
    """
    history = replay.history
    if replay.is_ranked:
        runs = [with_rank(extent.run, extent.start) for extent in history.take_extent_prefixes(counts)]
        _forget_upcoming(replay, counts)
    else:  # they are neighbours
        stop = min(max(counts) + counts[max(counts)], replay.stop)
        runs = [extent.run for extent in history.replace(min(counts), stop, [])]
    count = sum([run[COUNT] for run in runs])
    replay.remaining -= count
    queue.books.replayed += count
    if not replay.remaining:
        replay.end()
    return runs


def _forget_upcoming(replay: Replay, counts: dict[int, int]) -> None:
    upcoming, at = replay.upcoming, 0
    for start, count in counts.items():  # in the order of `upcoming`
        while upcoming[at].start != start:
            at += 1
        rest = upcoming[at].split(start + count)[1]
        upcoming[at : at + 1] = [rest] if rest.run[COUNT] else []
        replay.upcoming_count -= count
