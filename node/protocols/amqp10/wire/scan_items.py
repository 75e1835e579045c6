"""The items that `scan` returns: a tuple for each burst of transfers, range of acks, or other frame."""

from typing import Final, Literal

FRAME: Final = 0
TRANSFERS: Final = 1
ACCEPTED: Final = 2
ERROR: Final = 3

type Item = (
    # FRAME, channel, the performative with its payload; empty for a heartbeat
    tuple[Literal[0], int, bytes]
    # TRANSFERS, channel, handle, first delivery id, settled, the payload of each frame. The ids follow each other
    # and do not wrap. Each frame has a tag and the format 0, and none has more, state, resume or aborted.
    # The first may be the last frame of a delivery that began earlier.
    | tuple[Literal[1], int, int, int, bool, list[bytes]]
    # ACCEPTED, channel, first and last delivery id (first <= last): a receiver has accepted and settled them
    | tuple[Literal[2], int, int, int]
    # ERROR, the description of a framing error
    | tuple[Literal[3], str]
)
