"""The consumer of a stream, on the node of its client; see node/broker/queues/streams/readers.py."""

from typing import Any, Final

from node.broker.effects import Slice
from node.broker.queues.commands.consuming import ALL_IDS
from node.message import codec
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.start_check import BeyondEnd, StartCheck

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

    Attributes:
        incarnations: the stream's, packed. Only a pinned reader gets them.
    """

    __slots__ = ("incarnations", "start_check")

    needs_each_slice = reads_stream = True

    def __init__(self, *args: Any, **options: Any) -> None:
        super().__init__(*args, **options)
        self.incarnations = b""
        self.start_check: StartCheck | None = None

    def deliver(self, slices: list[Slice], *, is_late: bool) -> None:
        if self.start_check is not None:
            self._stop_start_check()
        super().deliver(slices, is_late=is_late)

    def _stop_start_check(self) -> None:
        if self.start_check is not None:
            self.start_check.stop()
            self.start_check = None

    def end(self) -> None:
        super().end()
        self._stop_start_check()
        if self.id in self._consumers.notes.by_holder:
            self._consumers.notes.end_stream_deliveries(self.id, 1, ALL_IDS, "returned")

    def settled(self, count: int, *, is_returned: bool) -> None:  # noqa: ARG002 - an override
        """A returned message does not come again, so the read-ahead stays."""
        super().settled(count, is_returned=False)


def beyond_end(consumer: ClientConsumer) -> BeyondEnd | None:
    return consumer.start_check.found if isinstance(consumer, StreamReader) and consumer.start_check else None
