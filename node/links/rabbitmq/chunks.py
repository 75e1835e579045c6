"""The messages in a chunk of the stream protocol. Only a node has the libraries that decompress them."""

from collections.abc import Iterator

from node.errors import AmqpError, FrameError
from node.limits import STREAM_SUB_ENTRY_BYTES_MAX
from node.links.amqp.stream_tail import StreamError
from node.protocols.stream.wire.entries import check_entry_header, decompress_batch, read_entries
from node.sizes import STRING_OVERHEAD_BYTES


def read_chunk(
    message_bytes_max: int, entries: bytes, offset: int, wanted: int
) -> Iterator[tuple[int, bytes] | int]:
    """With its first argument bound, it is a `ChunkReader`. Raises StreamError."""
    bytes_max = max(message_bytes_max, STREAM_SUB_ENTRY_BYTES_MAX)
    room_bytes = 0
    try:
        for entry in read_entries(entries, 1, pos=0, id_bytes=0):
            if offset + entry.messages > wanted and entry.messages:
                check_entry_header(entry, bytes_max)
                batch_bytes = (
                    0 if entry.is_plain else entry.batch_bytes + STRING_OVERHEAD_BYTES * entry.messages
                )
                if len(entries) + batch_bytes > room_bytes:
                    room_bytes = len(entries) + batch_bytes
                    yield room_bytes
                numbered = enumerate(_split(decompress_batch(entry), entry.messages), offset)
                yield from (each for each in numbered if each[0] >= wanted)
            offset += entry.messages
    except AmqpError as error:
        raise StreamError(f"the batch at offset {offset} cannot be read: {error.text}") from None


def _split(batch: bytes, count: int) -> list[bytes]:
    messages, pos = [], 0
    for _ in range(count):
        start, pos = pos + 4, pos + 4 + int.from_bytes(batch[pos : pos + 4])
        messages.append(batch[start:pos])
    if pos != len(batch):
        raise FrameError(f"it does not have the {count} messages that it claims")
    return messages
