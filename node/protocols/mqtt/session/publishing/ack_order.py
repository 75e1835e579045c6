"""PUBACK and PUBREC leave in the order of the publishes, although the groups answer in any order (MQTT 5, 4.6)."""

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush

from node.protocols.mqtt.wire.reasons import Reason


class AckOrder:
    """Numbers the messages of one client from 1.

    Args:
        send: takes the QoS, the packet ids and the reason code of messages whose turn has come.
    """

    __slots__ = ("_done", "_first", "_send", "_waiting", "next_seq")

    def __init__(self, send: Callable[[int, list[int], Reason], None]) -> None:
        self._send = send
        self.next_seq = self._first = 1
        self._waiting: deque[tuple[int, list[int]]] = (
            deque()
        )  # QoS and packet ids, from the number `_first` on
        self._done: list[tuple[int, int, Reason]] = []  # a heap of ranges

    def close(self) -> None:
        """Send no more, and let go of the sender."""
        self._send = lambda *_: None

    def expect(self, qos: int, packet_ids: list[int]) -> None:
        """The next messages wait for `finish`."""
        self._waiting.append((qos, packet_ids))
        self.next_seq += len(packet_ids)

    def answer(self, qos: int, packet_ids: list[int], reason: Reason) -> None:
        """The next messages wait only for those before them."""
        if not self._waiting:
            self._send(qos, packet_ids, reason)
            return
        first = self.next_seq
        self.expect(qos, packet_ids)
        self.finish(first, self.next_seq - 1, reason)

    def finish(self, first: int, last: int, reason: Reason) -> None:
        heappush(self._done, (first, last, reason))
        while self._done and self._done[0][0] == self._first:
            _, last, reason = heappop(self._done)
            while self._first <= last:
                qos, packet_ids = self._waiting.popleft()
                if rest := packet_ids[last + 1 - self._first :]:
                    self._waiting.appendleft((qos, rest))
                    packet_ids = packet_ids[: -len(rest)]
                self._first += len(packet_ids)
                self._send(qos, packet_ids, reason)
