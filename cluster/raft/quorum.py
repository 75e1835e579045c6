"""Majorities, of one set of voters and of two at once (Raft 5.2, 5.3, 6).

These are pure functions of ids and values. Only the nodes in `voters` and `outgoing` count, whatever others have said.
No other module has to leave out learners, removed members or unknown nodes.
"""

from collections.abc import Mapping
from enum import Enum
from itertools import repeat

_ZEROS = repeat(0)


class VoteOutcome(Enum):
    PENDING = 0
    WON = 1
    LOST = 2


def majority_value(voters: tuple[int, ...], values: Mapping[int, int]) -> int:
    """The highest value that a majority of `voters`, which is not empty, has reached. An absent voter counts as 0."""
    reached = sorted(map(values.get, voters, _ZEROS))
    return reached[(len(reached) - 1) >> 1]


def joint_value(voters: tuple[int, ...], outgoing: tuple[int, ...], values: Mapping[int, int]) -> int:
    """Return the highest value that a majority of each set has reached (Raft 6). `outgoing` may be empty."""
    value = majority_value(voters, values)
    return min(value, majority_value(outgoing, values)) if outgoing else value


def vote_outcome(
    voters: tuple[int, ...], outgoing: tuple[int, ...], votes: Mapping[int, bool]
) -> VoteOutcome:
    """Judge an election. It is won if a majority of each set granted the vote, and lost once one set no longer can."""
    outcome = _majority_outcome(voters, votes)
    if not outgoing or outcome is VoteOutcome.LOST:
        return outcome
    other = _majority_outcome(outgoing, votes)
    return other if outcome is VoteOutcome.WON or other is VoteOutcome.LOST else outcome


def _majority_outcome(voters: tuple[int, ...], votes: Mapping[int, bool]) -> VoteOutcome:
    needed = len(voters) // 2 + 1
    granted = refused = 0
    for voter in voters:
        if voter not in votes:
            continue
        if votes[voter]:
            granted += 1
        else:
            refused += 1
    if granted >= needed:
        return VoteOutcome.WON
    return VoteOutcome.LOST if len(voters) - refused < needed else VoteOutcome.PENDING
