"""Publisher confirms of one channel: batched during a turn, and sent with few basic.ack and basic.nack.

A confirm with `multiple` settles all numbers up to its own that the client still waits for. So it may be sent only if
no lower number is open. The pending numbers that follow the lowest open one without a gap are sent as ranges. Those
beyond a gap are sent one by one. They do not wait for the gap to close, because it may last as long as a shard has no
leader.
"""

import struct
from dataclasses import dataclass, field
from typing import Final

_FRAME: Final = struct.Struct(">BHIHHQBB")
_PAYLOAD_BYTES: Final = 13
_CLASS_BASIC: Final = 60
_ACK: Final = 80
_NACK: Final = 120
_REQUEUE: Final = 2
_METHOD_BY_OUTCOME: Final = ((_NACK, _REQUEUE), (_ACK, 0))
"""The method and its bits, by `ok`. Both have the same layout: a tag, then bits. `requeue` means nothing to a
publisher. But RabbitMQ sends true there, and clients are used to it."""


@dataclass(slots=True, eq=False, repr=False)
class Confirms:
    """The confirm sequence of one channel. `next_seq` is the number of the next published message, from 1."""

    channel: int
    next_seq: int = 1
    _confirmed_up_to: int = 0  # every number up to this one is confirmed
    # The confirmed ranges above `_confirmed_up_to`, never adjacent: each end by the other.
    _range_last_by_first: dict[int, int] = field(default_factory=dict)
    _range_first_by_last: dict[int, int] = field(default_factory=dict)
    _pending: list[tuple[int, int, bool]] = field(default_factory=list)

    @property
    def open_count(self) -> int:
        return (
            self.next_seq
            - 1
            - self._confirmed_up_to
            - sum([last - first + 1 for first, last in self._range_last_by_first.items()])
        )

    def gather(self, ranges: list[tuple[int, int]], *, ok: bool) -> bool:
        """Add pending confirms, each number once. Returns whether they are the first of this turn."""
        pending = self._pending
        is_first = not pending
        for first_seq, last_seq in ranges:
            assert self._confirmed_up_to < first_seq, "confirmed before"
            assert last_seq < self.next_seq, "not yet published"
            pending.append((first_seq, last_seq, ok))
        return is_first

    def frames(self) -> bytes:
        """Take all pending confirms, as frames."""
        pending = self._pending
        if not pending:
            return b""
        pending.sort()
        self._pending = []
        parts: list[bytes] = []
        at, end = 0, len(pending)
        while (
            at < end and pending[at][0] == self._confirmed_up_to + 1
        ):  # one frame for neighbours with one outcome
            ok = pending[at][2]
            open_count = last_open = 0
            while at < end and pending[at][0] == self._confirmed_up_to + 1 and pending[at][2] is ok:
                first, last_open, _ = pending[at]
                open_count += last_open - first + 1
                self._confirmed_up_to = last_open
                if last_open + 1 in self._range_last_by_first:  # the gap has closed
                    self._confirmed_up_to = self._range_last_by_first.pop(last_open + 1)
                    del self._range_first_by_last[self._confirmed_up_to]
                at += 1
            method_id, bits = _METHOD_BY_OUTCOME[ok]
            bits |= open_count > 1  # multiple
            parts.append(
                _FRAME.pack(1, self.channel, _PAYLOAD_BYTES, _CLASS_BASIC, method_id, last_open, bits, 0xCE)
            )
        if at < end:
            self._confirm_singly(pending[at:], parts)
        return b"".join(parts)

    def _confirm_singly(self, pending: list[tuple[int, int, bool]], parts: list[bytes]) -> None:
        """Confirm ranges beyond the gap, and merge each with its neighbours there.

        A publisher that sends to the queues of several groups in turn has a range for each message.
        """
        firsts, lasts, pack, channel = (
            self._range_first_by_last,
            self._range_last_by_first,
            _FRAME.pack,
            self.channel,
        )
        for first, last, ok in pending:
            method_id, bits = _METHOD_BY_OUTCOME[ok]
            for seq in range(first, last + 1):
                parts.append(pack(1, channel, _PAYLOAD_BYTES, _CLASS_BASIC, method_id, seq, bits, 0xCE))  # noqa: PERF401
            low, high = firsts.pop(first - 1, first), lasts.pop(last + 1, last)
            lasts[low], firsts[high] = high, low
