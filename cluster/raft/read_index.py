"""Reads that must not be stale: the leader proves by a round of heartbeats that it still leads (dissertation 6.4).

A read needs no log entry. An answer to a round proves that the leader still led after all reads of this round had
arrived. The leader numbers the rounds of its term, and heartbeats carry this number. They do not carry a token of the
caller: if it used one token twice, a late answer to the first read would confirm the second one.
"""

from collections import deque
from collections.abc import Mapping
from typing import NamedTuple

from cluster.raft.quorum import joint_value
from cluster.types import Configuration


class ReadRequest(NamedTuple):
    node: int
    token: int


class Round(NamedTuple):
    """Reads that are confirmed together, when a majority has answered a heartbeat with this or a newer number."""

    number: int
    commit: int
    requests: list[ReadRequest]


class ReadRounds:
    """The reads of one leader in one term. If a read is lost, its caller asks again with a new token."""

    __slots__ = ("_acks", "_rounds", "count", "number", "waiting")

    def __init__(self) -> None:
        self.number = 0
        self.count = 0
        self.waiting: list[ReadRequest] = []
        self._rounds: deque[Round] = deque()
        self._acks: dict[int, int] = {}

    def add(self, node: int, token: int) -> None:
        self.waiting.append(ReadRequest(node, token))
        self.count += 1

    def begin(self, commit: int) -> None:
        """Put all waiting reads into a new round. By now, no member has committed more than `commit`."""
        self.number += 1
        self._rounds.append(Round(self.number, commit, self.waiting))
        self.waiting = []

    def acknowledged(self, node: int, number: int) -> bool:
        """A member answered the heartbeat of this round. Returns whether this may confirm reads."""
        if number <= self._acks.get(node, 0):
            return False
        self._acks[node] = number
        return bool(self._rounds)

    def take_confirmed(self, configuration: Configuration, leader: int, commit: int) -> list[Round]:
        """Rounds that a majority has confirmed, oldest first. In a joint configuration both majorities must confirm.

        A round also waits until its index is committed. Otherwise its readers might wait for an entry that gets lost.
        """
        acks: Mapping[int, int] = {**self._acks, leader: self.number}
        confirmed = joint_value(configuration.voters, configuration.outgoing, acks)
        taken = []
        while self._rounds and self._rounds[0].number <= confirmed and self._rounds[0].commit <= commit:
            taken.append(self._rounds.popleft())
            self.count -= len(taken[-1].requests)
        return taken
