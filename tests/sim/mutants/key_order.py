"""Planted bugs in the order by key."""

from typing import Any

import pytest

from node.broker.queues.handlers import reconfigure
from node.broker.queues.kind import Kind
from node.broker.queues.ordering import rows as key_orders
from node.broker.queues.ordering.key_order import KeyOrder
from node.broker.queues.state.lane import Lane
from node.broker.queues.state.queue import Queue
from node.broker.queues.state.runs import RETURNS, Run, key_of

Patch = pytest.MonkeyPatch


def busy_keys_are_served(patch: Patch) -> None:
    def park(_order: KeyOrder, _queue: Queue, lane: Lane, _count_max: int) -> int:
        lane.peek_undelivered()  # this unpacks the run that is taken next
        return 0

    patch.setattr(KeyOrder, "park", park)


def parked_messages_go_before_returned_ones(patch: Patch) -> None:
    original = Lane.requeue

    def requeue(lane: Lane, runs: list[Run]) -> None:
        if key_of(runs[0]):
            lane.tail.extend(runs)
        else:
            original(lane, runs)

    patch.setattr(Lane, "requeue", requeue)


def a_retry_frees_its_key(patch: Patch) -> None:
    original = Queue.delay

    def delay(queue: Queue, run: Run, due: int) -> None:
        original(queue, run, due)
        if run[RETURNS]:
            queue.kind.on_released([run])

    patch.setattr(Queue, "delay", delay)
    patch.setattr(Queue, "mark_undelayed", lambda *_: None)


def a_lost_consumer_keeps_its_keys(patch: Patch) -> None:
    original = Queue.release

    def release(queue: Queue, *values: Any) -> list[Run]:
        kind, queue.kind = queue.kind, Kind()
        runs = original(queue, *values)
        queue.kind = kind
        return runs

    patch.setattr(Queue, "release", release)


def parked_messages_are_not_saved(patch: Patch) -> None:
    original = key_orders.state_blocks
    patch.setattr(
        key_orders, "state_blocks", lambda *state: original(*state) | {key_orders.PARKED_RUNS_PART: {}}
    )
    patch.setattr(key_orders, "key_index_blocks", lambda _: {})


def a_backlog_keeps_its_old_keys(patch: Patch) -> None:
    patch.setattr(reconfigure, "by_key", lambda runs, *_: runs)


def parked_messages_go_back_in_reverse(patch: Patch) -> None:
    original = Lane.prepend
    patch.setattr(Lane, "prepend", lambda lane, blocks: original(lane, blocks[::-1]))


MUTANTS = [
    (busy_keys_are_served, 3),
    (parked_messages_go_before_returned_ones, 3),
    (a_retry_frees_its_key, 6),
    (a_lost_consumer_keeps_its_keys, 2),
    (parked_messages_are_not_saved, 3),
    (a_backlog_keeps_its_old_keys, 3),
    (parked_messages_go_back_in_reverse, 3),
]
"""Each with a seed that notices it."""
