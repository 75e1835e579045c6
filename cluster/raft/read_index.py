"""Reads that must not be stale: the leader proves by a round of heartbeats that it still leads (dissertation 6.4).

A read needs no log entry. An answer to a round proves that the leader still led after all reads of this round had
arrived. The leader numbers the rounds of its term, and heartbeats carry this number. They do not carry a token of the
caller: if it used one token twice, a late answer to the first read would confirm the second one.

A follower's read needs no round if the follower and the leader are a majority. The read began before the follower
asked, and both were in this term after that: the follower when it asked, the leader when it got the question. Every
majority that elects a later leader has one of the two, and a voter's term never falls. So no later term had a leader
when the read began, and all that was committed by then, this leader has committed or offered. A round proves no more.
The term of a recovering member may have fallen, so its question proves nothing.
"""

from collections import deque
from collections.abc import Mapping
from typing import NamedTuple

from cluster.raft.quorum import joint_value
from cluster.types import Configuration


class ReadRequest(NamedTuple):
    node: int
    token: int


class ReadRound(NamedTuple):
    """Reads that are confirmed together, when a majority has answered a heartbeat with this or a newer number."""

    number: int
    commit: int
    requests: list[ReadRequest]


def are_majority(configuration: Configuration, leader: int, follower: int) -> bool:
    """Whether these two alone confirm a read. In a joint configuration they must be both majorities."""
    return joint_value(configuration.voters, configuration.outgoing, {leader: 1, follower: 1}) > 0


class ReadRounds:
    """The reads of one leader in one term. If a read is lost, its caller asks again with a new token.

    Attributes:
        quickest_peers: the peers that have confirmed the last round. The next one asks only them, or all if there are
            none. The leader empties this with its regular heartbeats, which also bring the open rounds to all others.
    """

    __slots__ = ("_acks", "_confirmed_round", "_rounds", "count", "number", "quickest_peers", "waiting")

    def __init__(self) -> None:
        self.number = 0
        self.count = 0
        self.waiting: list[ReadRequest] = []
        self.quickest_peers: list[int] = []
        self._confirmed_round = 0
        self._rounds: deque[ReadRound] = deque()
        self._acks: dict[int, int] = {}

    def add(self, node: int, token: int) -> None:
        self.waiting.append(ReadRequest(node, token))
        self.count += 1

    def add_confirmed(self, node: int, token: int, commit: int) -> None:
        """Take a read that needs no round. `commit` is as in `begin`."""
        self._rounds.append(ReadRound(0, commit, [ReadRequest(node, token)]))
        self.count += 1

    def begin(self, commit: int) -> None:
        """Put all waiting reads into a new round. By now, no member has committed more than `commit`."""
        self.number += 1
        self._rounds.append(ReadRound(self.number, commit, self.waiting))
        self.waiting = []

    def acknowledged(self, node: int, number: int) -> bool:
        """A member answered the heartbeat of this round. Returns whether this may confirm reads."""
        if number <= self._acks.get(node, 0):
            return False
        self._acks[node] = number
        return bool(self._rounds)

    def take_confirmed(self, configuration: Configuration, leader: int, commit: int) -> list[ReadRound]:
        """Rounds that a majority has confirmed, oldest first. In a joint configuration both majorities must confirm.

        A round also waits until its index is committed. Otherwise its readers might wait for an entry that gets lost.
        """
        acks: Mapping[int, int] = {**self._acks, leader: self.number}
        confirmed = joint_value(configuration.voters, configuration.outgoing, acks)
        if confirmed > self._confirmed_round:
            self._confirmed_round = confirmed
            self.quickest_peers = [node for node, number in self._acks.items() if number >= confirmed]
        taken = []
        while self._rounds and self._rounds[0].number <= confirmed and self._rounds[0].commit <= commit:
            taken.append(self._rounds.popleft())
            self.count -= len(taken[-1].requests)
        return taken
