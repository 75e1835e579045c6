"""Planted bugs in the books of the queues; see `tests.sim.mutants.general`."""

from typing import Any

import pytest

from node.broker.queues.state.books import Exit
from node.broker.queues.state.queue import Queue

Patch = pytest.MonkeyPatch


def rejected_messages_are_booked_as_acked(patch: Patch) -> None:
    """The books still balance."""
    original = Queue.drop
    patch.setattr(
        Queue,
        "drop",
        lambda queue, runs, reason: original(queue, runs, Exit.ACKED if reason is Exit.REJECTED else reason),
    )


def a_purge_is_not_booked(patch: Patch) -> None:
    original = Queue.count_exit

    def book(queue: Queue, reason: Exit, *rest: Any, **flags: bool) -> None:
        if reason is not Exit.PURGED:
            original(queue, reason, *rest, **flags)

    patch.setattr(Queue, "count_exit", book)


MUTANTS: list[tuple[Any, int]] = [(rejected_messages_are_booked_as_acked, 3), (a_purge_is_not_booked, 1)]
