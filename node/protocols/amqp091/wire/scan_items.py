"""The items that `scan` returns: a tuple for each burst, range of acks, or other frame. Index 0 is its kind."""

from typing import Final, Literal

from node.message.published_run import SPECIAL_FLAG, PublishedRun

FRAME_END: Final = 0xCE
FRAME_OVERHEAD_BYTES: Final = 8

METHOD: Final = 0
PUBLISH: Final = 1
ACK: Final = 2
HEADER: Final = 3
BODY: Final = 4
HEARTBEAT: Final = 5
ERROR: Final = 6

PUBLISH_FLAGS: Final = 3
"""The flags that a client may set in basic.publish: mandatory, immediate."""

type Item = (
    # METHOD, channel, class << 16 | method, arguments
    tuple[Literal[0], int, int, bytes]
    # PUBLISH, channel, runs
    | tuple[Literal[1], int, list[PublishedRun]]
    # ACK, channel, first delivery tag, last delivery tag, multiple: one frame for each of these tags
    | tuple[Literal[2], int, int, int, bool]
    # HEADER, BODY or HEARTBEAT, channel, payload
    | tuple[Literal[3, 4, 5], int, bytes]
    # ERROR, channel, reply code, explanation (without the name of the reply code)
    | tuple[Literal[6], int, int, str]
)

WAIT_BODY_BYTES_MAX: Final = 65536
WAIT_HEADER_BYTES_MAX: Final = 8192
WAIT_BODY_FRAMES_MAX: Final = 16
"""While a message is incomplete, its frames stay in the buffer only within these three bounds. Beyond them, `scan`
returns its frames one by one. So the buffer stays small, and a client that sends very slowly cannot make each scan
long."""


def publish_args(args: bytes, *, special: bool) -> bytes:
    """The arguments of basic.publish as they are in a run; see `PublishedRun`."""
    flags = args[-1] & PUBLISH_FLAGS | (SPECIAL_FLAG if special else 0)
    return args[:-1] + bytes((flags,))
