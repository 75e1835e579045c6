"""Serializes and parses the frames between nodes with a single copy of their payloads.

These are the frames of proto/cluster/wire/peer.proto, not those of AMQP. A frame has an envelope, and behind it the
data of the envelope's entries and batches. The data are copied once into the frame, and once out of it.

The generated classes would copy the data three times: into a message, into a growing buffer, and into the bytes. But
protobuf writes one field after the other. So `join` puts the bytes of a frame together by hand, and the generated
parser can read them. `split` takes apart large frames of `join`, and leaves all other frames to the generated parser.
"""

from collections.abc import Iterable

from google.protobuf.message import DecodeError

from cluster.wire import peer_pb2 as pb

_ENVELOPE_TAG = pb.Frame.ENVELOPE_FIELD_NUMBER << 3 | 2  # 2: a length, then as many bytes
ANNOUNCEMENT_TAG = bytes((pb.Frame.ANNOUNCEMENT_FIELD_NUMBER << 3 | 2,))
"""The first byte of a frame that has an announcement in the place of an envelope (pieces.py)."""
_DATA_TAG = pb.Frame.DATA_FIELD_NUMBER << 3 | 2
PLAIN_PARSE_BYTES_MAX = 16 << 10
"""A frame up to this size is left to the generated parser: its copies cost less than the steps of `_slice_payloads`."""
_LENGTH_BYTES_MAX = 5
"""Bytes of an encoded length below 4 GiB. Protobuf allows messages of 2 GiB."""


def join(frame: pb.Frame, data: Iterable[bytes | memoryview]) -> bytes:
    """The bytes of a frame that has an envelope, followed by this data."""
    pieces: list[bytes | memoryview] = [frame.SerializeToString()]
    for payload in data:
        pieces.append(_data_field_prefix(len(payload)))
        pieces.append(payload)
    return b"".join(pieces)


def split(raw: bytes) -> tuple[pb.Frame, list[bytes]]:
    """The frame in these bytes, and its data. The data need not be in the frame itself. Raises ValueError."""
    data: list[memoryview] = []
    end = _slice_payloads(raw, data) if len(raw) > PLAIN_PARSE_BYTES_MAX else 0
    try:
        if end:
            return pb.Frame.FromString(raw[:end]), list(map(bytes, data))
        frame = pb.Frame.FromString(raw)
    except DecodeError as error:
        raise ValueError("bytes that are no frame") from error
    return frame, list(frame.data)


def _slice_payloads(raw: bytes, data: list[memoryview]) -> int:
    """Append the data behind the envelope to `data`. Returns where the envelope ends; 0: `join` did not make this."""
    if not raw or raw[0] not in (_ENVELOPE_TAG, ANNOUNCEMENT_TAG[0]):
        return 0
    size = len(raw)
    _, end = _field_span(raw, 1)
    at = end
    while at < size:
        if raw[at] != _DATA_TAG:
            return 0
        start, at = _field_span(raw, at + 1)
        data.append(memoryview(raw)[start:at])
    return end if at == size else 0


def _field_span(raw: bytes, at: int) -> tuple[int, int]:
    """Start and end of the field whose length is at `at`. If that is no length, the end is above len(raw)."""
    length = 0
    for number, byte in enumerate(raw[at : at + _LENGTH_BYTES_MAX]):
        length |= (byte & 0x7F) << 7 * number
        if byte < 0x80:
            at += number + 1
            return at, at + length
    return at, len(raw) + 1


def _data_field_prefix(length: int) -> bytes:
    """Tag and length of a data field."""
    out = bytearray((_DATA_TAG,))
    while length > 0x7F:
        out.append(length & 0x7F | 0x80)
        length >>= 7
    out.append(length)
    return bytes(out)
