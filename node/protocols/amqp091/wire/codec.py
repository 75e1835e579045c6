"""The codec for messages: the compiled one if it was built, else the one in `reference.py`. Both do the same.

`scan` makes runs and frames of bytes, and `content_frames` makes frames of packed messages. `read_table` and
`write_table` decode and encode field tables. `reference.py` says what each function takes, returns and raises.
"""

from __future__ import annotations

from node.protocols.amqp091.wire.scan_items import (
    ACK,
    BODY,
    ERROR,
    HEADER,
    HEARTBEAT,
    METHOD,
    PUBLISH,
    Item,
    PublishedRun,
)

try:
    from node.protocols.amqp091.wire._codec import (
        are_records,
        check_header,
        content_frames,
        is_special,
        read_table,
        scan,
        skip,
        write_table,
    )

    COMPILED = True
except ImportError:  # there was no compiler; the reference is slower and does the same
    from node.protocols.amqp091.wire.reference import (
        are_records,
        check_header,
        content_frames,
        is_special,
        read_table,
        scan,
        skip,
        write_table,
    )

    COMPILED = False

__all__ = [
    "ACK",
    "BODY",
    "COMPILED",
    "ERROR",
    "HEADER",
    "HEARTBEAT",
    "METHOD",
    "PUBLISH",
    "Item",
    "PublishedRun",
    "are_records",
    "check_header",
    "content_frames",
    "is_special",
    "read_table",
    "scan",
    "skip",
    "write_table",
]
