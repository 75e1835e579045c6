"""The consumer of a stream, on the node of its client; see node/broker/queues/streams/readers.py."""

from typing import Final

from node.broker.effects import Slice
from node.message import codec
from node.session.delivery.consumer import ClientConsumer

OFFSET_HEADER: Final = b"x-stream-offset"


def with_offsets(data: bytes, offset: int, piece: Slice, header_bytes_max: int = 0) -> bytes:
    """The records of a reader's slice, each with its offset in a header.

    A message that only this header would make too large for the client comes without it. It would otherwise end each
    connection that reads it, for as long as the stream keeps it.
    """
    return codec.with_header(
        data,
        offset,
        piece.count,
        OFFSET_HEADER,
        piece.first_id - 1,
        step=1,
        header_bytes_max=header_bytes_max,
    )


class StreamReader(ClientConsumer):
    """A delivery id is the offset plus one. So ids begin anywhere, may jump, and come again after a rewind.

    `incarnations` are the stream's, packed, and are set from the group's reply. Only a pinned reader gets them.
    """

    __slots__ = ("incarnations",)

    incarnations: bytes | None
    reads_stream = True

    def settled(self, count: int, *, is_returned: bool) -> None:  # noqa: ARG002 - an override
        """A returned message does not come again, so the read-ahead stays."""
        super().settled(count, is_returned=False)
