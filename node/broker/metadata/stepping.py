"""Loops that can pause (cluster/replication/steps.py): one command may end 100,000 queues or bindings.

Sessions and control loops read the metadata during a pause. So what they find there must be a state to which smaller
commands could have led. They do not see the rows.
"""

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Final

from cluster.replication.steps import Steps

STEP_ITEMS: Final = 64


def each_in_steps[T](items: Iterable[T], action: Callable[[T], object]) -> Steps[None]:
    """It walks a copy, and does not pause for a few."""
    for number, item in enumerate(list(items), 1):
        action(item)
        if not number % STEP_ITEMS:
            yield


def slices_of[T](items: Iterable[T]) -> Iterator[list[T]]:
    """The items of one step at a time."""
    rest = iter(items)
    while part := list(islice(rest, STEP_ITEMS)):
        yield part
