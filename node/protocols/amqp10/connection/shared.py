"""What the sessions and links of one connection share: output, events, the time, transactions, and counts of memory."""

import struct
from operator import itemgetter

from node.connection.lifecycle import Chunks
from node.message.channel_events import ChannelHandle
from node.protocols.amqp10.connection.events import Events, MemoryGrew
from node.protocols.amqp10.connection.transactions import Transactions
from node.protocols.amqp10.wire.frames import FRAME_BYTES_MIN, encode_frame
from node.protocols.amqp10.wire.performatives import ACCEPTED, RECEIVER, DeliveryState, Disposition

_ACCEPTED_FRAME = struct.Struct(">IBBH8sIBI5s")
_DISPOSITION_PREFIX, _UINT, _DISPOSITION_SUFFIX = (
    b"\x00\x53\x15\xc0\x11\x05\x41\x70",
    0x70,
    b"\x41\x00\x53\x24\x45",
)
_CHANNEL_AND_FIRST_ID = itemgetter(0, 1)


class SharedOutput:
    """The part of a `Connection` that its sessions and links write to.

    Attributes:
        frame_max: the largest frame that is sent.
        outcomes: not yet written: the channel, the first and last delivery id, and their outcome.
        leaving: the deadlines of the links that wait for `finish`, the earliest first.
        partial_bytes: the expected size of all messages that have begun to arrive.
        arrived_bytes: what has come of them.
        held_bytes: of transfers that wait for the window of their session.
        has_peer_failed: the client has closed the connection with an error.
    """

    __slots__ = (
        "_charged_bytes", "_peak_bytes", "arrived_bytes", "chunks", "events", "frame_max", "has_peer_failed",
        "held_bytes", "leaving", "message_bytes_max", "now_ms", "outcomes", "partial_bytes", "transactions",
    )  # fmt: skip

    def __init__(self, chunks: Chunks, message_bytes_max: int) -> None:
        self.message_bytes_max = message_bytes_max
        self.now_ms = 0
        self.has_peer_failed = False
        self.frame_max = FRAME_BYTES_MIN
        self.chunks = chunks
        self.events: Events = []
        self.outcomes: list[tuple[int, int, int, DeliveryState]] = []
        self.transactions = Transactions()
        self.leaving: dict[ChannelHandle, int] = {}
        self.partial_bytes = self.arrived_bytes = self.held_bytes = self._charged_bytes = self._peak_bytes = 0

    def keep(self, size_bytes: int) -> None:
        """Count the memory of a session or link; at its end, with a minus."""
        self._charged_bytes += size_bytes
        if self._charged_bytes > self._peak_bytes:
            self.events.append(MemoryGrew(self._charged_bytes - self._peak_bytes))
            self._peak_bytes = self._charged_bytes

    def write_outcomes(self) -> None:
        """Write one disposition for each range, across links. They must precede `detach`, `end` and `close`."""
        if not self.outcomes:
            return
        (channel, first, last, outcome), *others = sorted(self.outcomes, key=_CHANNEL_AND_FIRST_ID)
        self.outcomes.clear()
        for other in others:
            if other[0] == channel and other[1] == last + 1 and other[3] is outcome:
                last = other[2]
            else:
                self.chunks.append(disposition_frame(channel, first, last, outcome))
                channel, first, last, outcome = other
        self.chunks.append(disposition_frame(channel, first, last, outcome))


def disposition_frame(channel: int, first: int, last: int, outcome: DeliveryState) -> bytes:
    if outcome is ACCEPTED:
        return _ACCEPTED_FRAME.pack(
            _ACCEPTED_FRAME.size, 2, 0, channel, _DISPOSITION_PREFIX, first, _UINT, last, _DISPOSITION_SUFFIX
        )
    return encode_frame(channel, Disposition(RECEIVER, first, last, settled=True, state=outcome))
