"""Picks messages that are spread over the ready ones of a queue, without changing it.

A block of runs knows its number of messages, so only the blocks with a pick are unpacked.
"""

from collections.abc import Iterator, Sequence
from itertools import chain

from node.broker.queues.state import packed
from node.broker.queues.state.lane import BLOCK_RUNS
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.returned import Place
from node.broker.queues.state.runs import COUNT, FAILURES, FIRST, LOG_INDEX, OFFSET, Run, count_of

STEP_PLACES_MAX = 100
"""One block can hold all picks, because a run has many messages."""


def pick_ready(queue: Queue, ranks: Sequence[int]) -> Iterator[list[Place]]:
    """The places of the ready messages with these ascending ranks, in short steps, of which some are empty.

    Ranks count from 0 in the order of storage. The steps see the queue as it was at the call.
    """
    loose = list(chain.from_iterable(source.unpacked_runs() for source in queue.ready_sources))
    blocks = list(chain.from_iterable(source.blocks() for source in queue.ready_sources))
    parts = [loose[start : start + BLOCK_RUNS] for start in range(0, len(loose), BLOCK_RUNS)]
    return _pick([*blocks, *parts], list(reversed(ranks)))


def first_to_go(queue: Queue, messages_max: int) -> list[tuple[int, int, int, int, int]]:
    """The ready messages that a length limit would drop first: log index, command offset, record, count, failures."""
    parked = (run for each in queue.kind.parked for _, run in each.items())
    spans = []
    for lane in reversed(queue.in_order):
        for run in chain(lane.returned, parked, lane.runs()):
            count = min(run[COUNT], messages_max)
            spans.append((run[LOG_INDEX], run[OFFSET], run[FIRST], count, run[FAILURES]))
            if not (messages_max := messages_max - count):
                return spans
    return spans


def _pick(parts: Sequence[bytes | list[Run]], descending_ranks: list[int]) -> Iterator[list[Place]]:
    passed = 0
    for part in parts:
        end = passed + (packed.message_count(part) if isinstance(part, bytes) else sum(map(count_of, part)))
        places = []
        if descending_ranks and descending_ranks[-1] < end:
            for run in packed.unpack(part) if isinstance(part, bytes) else part:
                while descending_ranks and descending_ranks[-1] < passed + run[COUNT]:
                    places.append((run[LOG_INDEX], run[OFFSET], run[FIRST] + descending_ranks.pop() - passed))
                    if len(places) == STEP_PLACES_MAX:
                        yield places
                        places = []
                passed += run[COUNT]
        passed = end
        yield places
