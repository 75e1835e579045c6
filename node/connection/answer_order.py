"""Answers leave in the order of the client's requests, although the groups finish them in any order.

STOMP's receipts and MQTT's acks need that (MQTT 5, 4.6). AMQP's confirms may overtake each other, and do.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from operator import itemgetter


class AnswerOrder[Id, Outcome]:
    """Numbers the requests of one client from 1. A number that is never finished holds back all later answers.

    Args:
        send: takes the kind, the client's ids and the outcome of requests whose turn has come.

    Attributes:
        oldest_seq: the first number that is not answered.
    """

    __slots__ = ("_done_ranges", "_send", "_waiting_ranges", "next_seq", "oldest_seq")

    def __init__(self, send: Callable[[int, list[Id], Outcome], None]) -> None:
        self._send = send
        self.next_seq = self.oldest_seq = 1
        self._waiting_ranges: deque[tuple[int, int, list[Id]]] = deque()  # runs: first number, kind, ids
        self._done_ranges: dict[int, tuple[int, Outcome]] = {}  # the last number of a range, by its first

    @property
    def is_waiting(self) -> bool:
        """Whether some request is not answered."""
        return self.oldest_seq < self.next_seq

    def close(self) -> None:
        """Send no more, and let go of the sender."""
        self._send = lambda *_: None

    def expect(self, kind: int, ids: list[Id]) -> int:
        """The next requests wait for `finish`. Returns the number of the first."""
        first = self.next_seq
        self._waiting_ranges.append((first, kind, ids))
        self.next_seq += len(ids)
        return first

    def answer(self, kind: int, ids: list[Id], outcome: Outcome) -> None:
        """The next requests wait only for those before them."""
        if self._waiting_ranges:
            self.finish(self.expect(kind, ids), self.next_seq - 1, outcome)
        else:
            self._send(kind, ids, outcome)

    def finish(self, first: int, last: int, outcome: Outcome) -> None:
        self._done_ranges[first] = (last, outcome)
        while self.oldest_seq in self._done_ranges:
            last, outcome = self._done_ranges.pop(self.oldest_seq)
            while self.oldest_seq <= last:
                first, kind, ids = self._waiting_ranges[0]
                start, end = self.oldest_seq - first, last + 1 - first
                if end >= (count := len(ids)):
                    end = count
                    self._waiting_ranges.popleft()
                self.oldest_seq = first + end
                self._send(kind, ids[start:end], outcome)

    def id_of(self, seq: int) -> Id | None:
        """None: no request with this number waits."""
        if not self.oldest_seq <= seq < self.next_seq:
            return None
        first, _, ids = self._waiting_ranges[bisect_right(self._waiting_ranges, seq, key=itemgetter(0)) - 1]
        return ids[seq - first]
