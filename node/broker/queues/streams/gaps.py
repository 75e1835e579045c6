"""The offsets that a stream has skipped after a rollback, because readers may know them as those of lost messages.

A gap is one of the stream's incarnations, with the id `GAP_INCARNATION`. So it is saved with them, and links learn of
it.
"""

from collections.abc import Iterator, Sequence
from itertools import pairwise
from typing import Final

from cluster.replication.incarnations import Incarnation

GAP_INCARNATION: Final = (1 << 63) - 1
OLD_GAPS_MAX: Final = 32
"""So many gaps outlast the incarnations around them. One that is forgotten counts as messages in a reader's lag."""


def count_between(incarnations: Sequence[Incarnation], start: int, stop: int) -> int:
    """How many of the offsets [start, stop) are in no gap."""
    if stop <= start:
        return 0
    return (
        stop - start - sum([max(min(end, stop) - max(first, start), 0) for first, end in _gaps(incarnations)])
    )


def advance_offset(incarnations: Sequence[Incarnation], start: int, count: int) -> int:
    """The offset that lies `count` messages behind that of another."""
    offset = start + count
    for first, end in _gaps(incarnations):
        if start <= first <= offset:
            offset += end - first
    return offset


def trim_incarnations(incarnations: Sequence[Incarnation], count_max: int) -> tuple[Incarnation, ...]:
    """The newest ones, and the gaps before them. What lies between those gets the id 0, which means unknown."""
    cut = max(len(incarnations) - count_max, 0)
    kept: dict[int, int] = {}
    for first, end in list(_gaps(incarnations[: cut + 1]))[-OLD_GAPS_MAX:]:
        kept |= {first: GAP_INCARNATION, end: 0}
    return tuple((kept | dict(incarnations[cut:])).items())


def _gaps(incarnations: Sequence[Incarnation]) -> Iterator[tuple[int, int]]:
    return ((first, end) for (first, each), (end, _) in pairwise(incarnations) if each == GAP_INCARNATION)
