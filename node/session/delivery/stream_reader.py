"""The consumer of a stream, on the node of its client; see node/broker/queues/streams/readers.py."""

from typing import Final

from node.broker.effects import Slice
from node.message import codec
from node.message.field_types import Long
from node.message.records import with_header
from node.session.delivery.consumer import ClientConsumer

OFFSET_HEADER: Final = "x-stream-offset"


def with_offsets(data: bytes, offset: int, piece: Slice) -> bytes:
    """The records of a reader's slice, each with its offset in a header."""
    records = []
    for delivery_id in range(piece.first_id, piece.first_id + piece.count):
        records.append(with_header(data, offset, 1, OFFSET_HEADER, Long(delivery_id - 1)))
        offset = codec.skip(data, offset, 1)
    return b"".join(records)


class StreamReader(ClientConsumer):
    """A delivery id is the offset plus one. So ids begin anywhere, may jump, and come again after a rewind."""

    __slots__ = ()

    def settled(self, count: int, *, is_returned: bool) -> None:  # noqa: ARG002 - an override
        """A returned message does not come again, so the read-ahead stays."""
        super().settled(count, is_returned=False)
