"""The frames that the node sends. A frame is its size without these 4 bytes, a key, a version, and the content."""

import struct
from collections.abc import Iterable, Mapping
from typing import Any, Final

from node.protocols.stream.wire import requests
from node.protocols.stream.wire.codes import RESPONSE_BIT, Code, Key
from node.protocols.stream.wire.requests import KEYS_BY_TYPE, OffsetKind

HEAD: Final = struct.Struct(">IHH")
ID_BYTES: Final = 8
_CONFIRM_HEAD: Final = struct.Struct(">IHHBI")
CHUNK_HEAD: Final = struct.Struct(
    ">BBHIqQQII8x"
)  # the last 8 bytes say that there is no trailer and no filter
_CHUNK_MAGIC: Final = 0x50
_CHUNK_EPOCH: Final = 1
CHUNK_MESSAGES_MAX: Final = 0xFFFF
_DELIVER: Final = int(Key.DELIVER)
_DELIVER_HEADS: Final = {
    1: struct.Struct(f"{HEAD.format}B{CHUNK_HEAD.format[1:]}"),
    2: struct.Struct(f"{HEAD.format}BQ{CHUNK_HEAD.format[1:]}"),
}
DELIVER_HEAD_BYTES: Final = {version: layout.size for version, layout in _DELIVER_HEADS.items()}
"""By version: all of a Deliver frame but its entries."""
MESSAGE_OVERHEAD_BYTES: Final = DELIVER_HEAD_BYTES[2] + 4
"""A message can be delivered in a frame that is so much larger."""

_NO_BROKER: Final = 0xFFFF
_SERVED_KEYS: Final = (1, 2, 5, 6, 7, 9, 10, 11, 12, 13, 14, 15, 22, 23, 24, 25, 28, 29, 30, 31)
"""Those that RabbitMQ lists in its answer to ExchangeCommandVersions."""


def frame(key: int, *content: bytes) -> bytes:
    joined = b"".join(content)
    return HEAD.pack(4 + len(joined), key, 1) + joined


HEARTBEAT: Final = frame(Key.HEARTBEAT)


def response(request: Any, code: Code, value: Any = None) -> bytes:
    """Clients read the fields behind the code whatever it says. So without a value, they are 0 or empty."""
    match request:
        case requests.QueryPublisherSequence() | requests.QueryOffset():
            rest = (value or 0).to_bytes(8)
        case requests.ResolveOffsetSpec():
            rest = OffsetKind.OFFSET.to_bytes(2) + (value or 0).to_bytes(8)
        case requests.SaslHandshake() | requests.Route() | requests.Partitions():
            rest = _list(map(string, value or ()))
        case requests.PeerProperties() | requests.Open():
            rest = _list([string(name) + string(text) for name, text in (value or {}).items()])
        case requests.StreamStats():
            rest = _list([string(name) + struct.pack(">q", number) for name, number in (value or {}).items()])
        case requests.ExchangeCommandVersions():
            rest = _list(
                [struct.pack(">HHH", key, 1, 2 if key == Key.PUBLISH else 1) for key in _SERVED_KEYS]
            )
        case _:
            rest = b""
    return frame(
        KEYS_BY_TYPE[type(request)] | RESPONSE_BIT, struct.pack(">IH", request.correlation_id, code), rest
    )


def metadata(correlation_id: int, host: str, port: int, streams: Mapping[str, Code]) -> bytes:
    """There is one broker. It is the leader of each stream, and also its replica, for clients that insist on one."""
    found, missing = struct.pack(">HIH", 0, 1, 0), struct.pack(">HI", _NO_BROKER, 0)
    rows = [
        string(name) + code.to_bytes(2) + (found if code == Code.OK else missing)
        for name, code in streams.items()
    ]
    broker = bytes(2) + string(host) + port.to_bytes(4)
    return frame(Key.METADATA | RESPONSE_BIT, correlation_id.to_bytes(4), _list([broker]), _list(rows))


def metadata_update(stream: str) -> bytes:
    """Clients know no other code here."""
    return frame(Key.METADATA_UPDATE, Code.UNAVAILABLE.to_bytes(2), string(stream))


def tune(frame_max: int, heartbeat_s: int) -> bytes:
    return frame(Key.TUNE, struct.pack(">II", frame_max, heartbeat_s))


def close(code: Code, reason: str) -> bytes:
    return frame(Key.CLOSE, struct.pack(">IH", 1, code), string(reason))


def credit_refusal(subscription_id: int) -> bytes:
    return frame(Key.CREDIT | RESPONSE_BIT, struct.pack(">HB", Code.NO_SUBSCRIPTION, subscription_id))


def consumer_update(correlation_id: int, subscription_id: int, *, is_active: bool) -> bytes:
    return frame(Key.CONSUMER_UPDATE, struct.pack(">IB?", correlation_id, subscription_id, is_active))


def publish_outcomes(publisher_id: int, ids: bytes, code: Code, frame_max: int) -> list[bytes]:
    """As few PublishConfirm frames as possible for packed publishing ids, or with an error code PublishError frames."""
    key, width = Key.PUBLISH_CONFIRM, ID_BYTES
    if code != Code.OK:
        key, width = Key.PUBLISH_ERROR, ID_BYTES + 2
        items = bytearray((bytes(ID_BYTES) + code.to_bytes(2)) * (len(ids) // ID_BYTES))
        for at in range(ID_BYTES):
            items[at::width] = ids[at::ID_BYTES]
        ids = bytes(items)
    room = (frame_max - _CONFIRM_HEAD.size) // width * width
    frames = []
    for at in range(0, len(ids), room):
        piece = ids[at : at + room]
        head = _CONFIRM_HEAD.pack(
            _CONFIRM_HEAD.size - 4 + len(piece), key, 1, publisher_id, len(piece) // width
        )
        frames.append(head + piece)
    return frames


def deliver_head(
    version: int,
    subscription_id: int,
    size_bytes: int,
    *,
    crc: int,
    count: int,
    first_offset: int,
    time_ms: int,
    committed_offset: int,
) -> bytes:
    """A Deliver frame up to its `count` plain entries. Only version 2 has the offset of the last committed chunk."""
    chunk = (_CHUNK_MAGIC, 0, count, count, time_ms, _CHUNK_EPOCH, first_offset, crc, size_bytes)
    front = (max(committed_offset, first_offset),) if version == 2 else ()
    layout = _DELIVER_HEADS[version]
    return layout.pack(layout.size - 4 + size_bytes, _DELIVER, version, subscription_id, *front, *chunk)


def string(text: str) -> bytes:
    encoded = text.encode(errors="replace")
    return len(encoded).to_bytes(2) + encoded


def _list(items: Iterable[bytes]) -> bytes:
    listed = list(items)
    return len(listed).to_bytes(4) + b"".join(listed)
