"""Counts the ready messages of each priority, for the HTTP API."""

from collections import Counter

from node.broker.priorities import priority_of_lane
from node.broker.queues.state import packed
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import count_of


def count_by_priority(queue: Queue) -> list[tuple[int, int]]:
    """Pairs of a level of x-quorum-priorities and its count. The longest lane is not read: it has the rest."""
    *others, longest = sorted(queue.in_order, key=lambda lane: lane.end - lane.head + len(lane.returned))
    counts = Counter[int]()
    for lane in others:
        unpacked_count = sum(map(count_of, lane.unpacked_runs()))
        counts[priority_of_lane(lane.priority)] += unpacked_count + sum(
            map(packed.message_count, lane.blocks())
        )
    counts[priority_of_lane(longest.priority)] += queue.waiting_count - counts.total()
    return sorted((+counts).items())
