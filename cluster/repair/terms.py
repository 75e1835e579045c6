"""Infers the terms of a stored log in which some entries are damaged.

Terms never fall along a log, and never exceed that of the hard state. So a damaged entry between two equal terms has
that term. If it is committed, other members have the rest of it, and the replica may keep its vote.
"""

from collections.abc import Iterable


class EntryInDoubt(Exception):
    """A damaged entry is not known to be committed, or nothing proves its term. The damage is the whole replica's."""

    def __init__(self, index: int) -> None:
        super().__init__(index)
        self.index = index


def infer_terms(
    stored: Iterable[int | None], *, compacted: tuple[int, int], committed: int, current_term: int
) -> list[tuple[int, int]]:
    """Return `compacted`, and then the index and term of each entry that begins a term. Raises EntryInDoubt.

    Args:
        stored: the term of each entry of the log; None for a damaged one.
        compacted: the index and term of the entry before the log.
    """
    starts, damaged = [compacted], 0  # the last damaged entry since an intact one
    for index, term in enumerate(stored, compacted[0] + 1):
        if term is None:
            if index > committed:
                raise EntryInDoubt(index)
            damaged = index
            continue
        if term != starts[-1][1]:
            if damaged:
                raise EntryInDoubt(damaged)
            starts.append((index, term))
        damaged = 0
    if damaged and starts[-1][1] != current_term:
        raise EntryInDoubt(damaged)
    return starts
