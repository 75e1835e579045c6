"""The frames that a client sends, but for Publish: a class for each, and their parser.

Clients are written against RabbitMQ's parser, so this one is as lenient. It reads the last list or map of a frame up to
the frame's end, whatever its count says, and that count may be missing if there are no items.
"""

from collections.abc import Callable
from enum import IntEnum
from typing import Any, Final, NamedTuple

from node.errors import FrameError, PreconditionFailed
from node.limits import NAME_BYTES_MAX, STREAM_ITEMS_MAX
from node.protocols.stream.wire.codes import RESPONSE_BIT, Code, Key


class OffsetKind(IntEnum):
    NONE = 0
    FIRST = 1
    LAST = 2
    NEXT = 3
    OFFSET = 4
    TIMESTAMP = 5


class OffsetSpec(NamedTuple):
    """Where a reader starts. `value` is an offset, or a time in ms, which may be negative."""

    kind: OffsetKind
    value: int = 0


class PeerProperties(NamedTuple):
    correlation_id: int
    properties: dict[str, str]


class SaslHandshake(NamedTuple):
    correlation_id: int


class SaslAuthenticate(NamedTuple):
    correlation_id: int
    mechanism: str
    response: bytes


class Tune(NamedTuple):
    frame_max: int
    heartbeat_s: int


class Open(NamedTuple):
    correlation_id: int
    vhost: str


class ExchangeCommandVersions(NamedTuple):
    """`versions` has the highest version of each key."""

    correlation_id: int
    versions: dict[int, int]


class Heartbeat(NamedTuple):
    pass


class Close(NamedTuple):
    correlation_id: int
    code: int
    reason: str


class DeclarePublisher(NamedTuple):
    correlation_id: int
    publisher_id: int
    reference: str
    stream: str


class QueryPublisherSequence(NamedTuple):
    correlation_id: int
    reference: str
    stream: str


class DeletePublisher(NamedTuple):
    correlation_id: int
    publisher_id: int


class Subscribe(NamedTuple):
    correlation_id: int
    subscription_id: int
    stream: str
    start: OffsetSpec
    credit: int
    properties: dict[str, str]


class Credit(NamedTuple):
    subscription_id: int
    credit: int


class Unsubscribe(NamedTuple):
    correlation_id: int
    subscription_id: int


class ConsumerUpdateResponse(NamedTuple):
    correlation_id: int
    start: OffsetSpec


class StoreOffset(NamedTuple):
    reference: str
    stream: str
    offset: int


class QueryOffset(NamedTuple):
    correlation_id: int
    reference: str
    stream: str


class ResolveOffsetSpec(NamedTuple):
    correlation_id: int
    stream: str
    start: OffsetSpec
    properties: dict[str, str]


class Create(NamedTuple):
    correlation_id: int
    stream: str
    arguments: dict[str, str]


class Delete(NamedTuple):
    correlation_id: int
    stream: str


class Metadata(NamedTuple):
    correlation_id: int
    streams: list[str]


class StreamStats(NamedTuple):
    correlation_id: int
    stream: str


class Route(NamedTuple):
    correlation_id: int
    routing_key: str
    super_stream: str


class Partitions(NamedTuple):
    correlation_id: int
    super_stream: str


class CreateSuperStream(NamedTuple):
    correlation_id: int
    name: str
    partitions: list[str]
    binding_keys: list[str]
    arguments: dict[str, str]


class DeleteSuperStream(NamedTuple):
    correlation_id: int
    name: str


Query = (
    Create | Delete | StreamStats | QueryPublisherSequence | QueryOffset | ResolveOffsetSpec
    | CreateSuperStream | DeleteSuperStream | Partitions | Route
)  # fmt: skip
"""These belong to no publisher or subscription, and are answered with a code and a value."""
Frame = (
    PeerProperties | SaslHandshake | SaslAuthenticate | Tune | Open | ExchangeCommandVersions | Heartbeat | Close
    | DeclarePublisher | DeletePublisher | Subscribe | Credit | Unsubscribe | ConsumerUpdateResponse
    | StoreOffset | Metadata | Query
)  # fmt: skip


class _FieldReader:
    """Reads the content of one frame. Each method raises FrameError if that is malformed.

    Attributes:
        has_long_name: one of its names is longer than any that the node keeps.
    """

    __slots__ = ("_data", "_pos", "has_long_name")

    def __init__(self, data: bytes) -> None:
        self._data, self._pos = data, 0
        self.has_long_name = False

    @property
    def has_more(self) -> bool:
        return self._pos < len(self._data)

    def _take(self, size_bytes: int) -> bytes:
        start, self._pos = self._pos, self._pos + size_bytes
        if self._pos > len(self._data):
            raise FrameError("it ends within a field")
        return self._data[start : self._pos]

    def u8(self) -> int:
        return self._take(1)[0]

    def u16(self) -> int:
        return int.from_bytes(self._take(2))

    def u32(self) -> int:
        return int.from_bytes(self._take(4))

    def u64(self) -> int:
        return int.from_bytes(self._take(8))

    def blob(self) -> bytes:
        size_bytes = self.u32()
        return b"" if size_bytes == 0xFFFFFFFF else self._take(size_bytes)

    def text(self) -> str:
        """Null is empty."""
        size_bytes = self.u16()
        try:
            return "" if size_bytes == 0xFFFF else self._take(size_bytes).decode()
        except UnicodeDecodeError:
            raise FrameError("a string is not UTF-8") from None

    def name(self) -> str:
        start, text = self._pos + 2, self.text()
        self.has_long_name |= self._pos - start > NAME_BYTES_MAX
        return text

    def names(self) -> list[str]:
        return [self.name() for _ in range(_checked_count(self.u32()))]

    def trailing_texts(self) -> list[str]:
        return self._trailing_array(self.text)

    def trailing_map(self) -> dict[str, str]:
        return dict(self._trailing_array(lambda: (self.name(), self.text())))

    def versions(self) -> dict[int, int]:
        return {
            key: highest
            for key, _, highest in self._trailing_array(lambda: (self.u16(), self.u16(), self.u16()))
        }

    def _trailing_array(self, read: Callable[[], Any]) -> list[Any]:
        items: list[Any] = []
        if self.has_more:
            self.u32()
        while self.has_more:
            _checked_count(len(items) + 1)
            items.append(read())
        return items

    def start(self) -> OffsetSpec:
        start = self._read_offset_spec()
        if start.kind is OffsetKind.NONE:
            raise FrameError("it has the offset type 0")
        return start

    def update_offset_spec(self) -> OffsetSpec:
        """The rest of the response to ConsumerUpdate. Some clients send a value with each type, and some no type."""
        is_ok = self.u16() == Code.OK
        start = self._read_offset_spec() if is_ok and self.has_more else OffsetSpec(OffsetKind.NONE)
        self._pos = len(self._data)
        return start

    def _read_offset_spec(self) -> OffsetSpec:
        number = self.u16()
        if number > OffsetKind.TIMESTAMP:
            raise FrameError(f"it has the offset type {number}")
        kind = OffsetKind(number)
        value = self._take(8) if kind >= OffsetKind.OFFSET else b""
        return OffsetSpec(kind, int.from_bytes(value, signed=kind is OffsetKind.TIMESTAMP))


_U8, _U16, _U32, _TEXT, _NAME, _MAP = (
    _FieldReader.u8, _FieldReader.u16, _FieldReader.u32, _FieldReader.text, _FieldReader.name,
    _FieldReader.trailing_map,
)  # fmt: skip
_LAYOUTS: Final[dict[int, tuple[Callable[..., Frame], tuple[Callable[[_FieldReader], object], ...]]]] = {
    Key.DECLARE_PUBLISHER: (DeclarePublisher, (_U32, _U8, _NAME, _NAME)),
    Key.QUERY_PUBLISHER_SEQUENCE: (QueryPublisherSequence, (_U32, _NAME, _NAME)),
    Key.DELETE_PUBLISHER: (DeletePublisher, (_U32, _U8)),
    Key.SUBSCRIBE: (Subscribe, (_U32, _U8, _NAME, _FieldReader.start, _U16, _MAP)),
    Key.CREDIT: (Credit, (_U8, _U16)),
    Key.STORE_OFFSET: (StoreOffset, (_NAME, _NAME, _FieldReader.u64)),
    Key.QUERY_OFFSET: (QueryOffset, (_U32, _NAME, _NAME)),
    Key.UNSUBSCRIBE: (Unsubscribe, (_U32, _U8)),
    Key.CREATE: (Create, (_U32, _NAME, _MAP)),
    Key.DELETE: (Delete, (_U32, _NAME)),
    Key.METADATA: (Metadata, (_U32, _FieldReader.trailing_texts)),
    Key.PEER_PROPERTIES: (PeerProperties, (_U32, _MAP)),
    Key.SASL_HANDSHAKE: (SaslHandshake, (_U32,)),
    Key.SASL_AUTHENTICATE: (SaslAuthenticate, (_U32, _TEXT, _FieldReader.blob)),
    Key.TUNE | RESPONSE_BIT: (Tune, (_U32, _U32)),  # from Java and Go; rstream sends a request
    Key.TUNE: (Tune, (_U32, _U32)),
    Key.OPEN: (Open, (_U32, _TEXT)),
    Key.CLOSE: (Close, (_U32, _U16, _TEXT)),
    Key.HEARTBEAT: (Heartbeat, ()),
    Key.ROUTE: (Route, (_U32, _TEXT, _NAME)),
    Key.PARTITIONS: (Partitions, (_U32, _NAME)),
    Key.CONSUMER_UPDATE | RESPONSE_BIT: (ConsumerUpdateResponse, (_U32, _FieldReader.update_offset_spec)),
    Key.EXCHANGE_COMMAND_VERSIONS: (ExchangeCommandVersions, (_U32, _FieldReader.versions)),
    Key.STREAM_STATS: (StreamStats, (_U32, _NAME)),
    Key.CREATE_SUPER_STREAM: (CreateSuperStream, (_U32, _NAME, _FieldReader.names, _FieldReader.names, _MAP)),
    Key.DELETE_SUPER_STREAM: (DeleteSuperStream, (_U32, _NAME)),
    Key.RESOLVE_OFFSET_SPEC: (ResolveOffsetSpec, (_U32, _NAME, _FieldReader.start, _MAP)),
}
KEYS_BY_TYPE: Final = {kind: key for key, (kind, _) in _LAYOUTS.items()}


def parse(key: int, version: int, content: bytes) -> tuple[Frame, bool]:
    """A frame as an object of its class, and whether it has a name that is too long.

    Raises:
        FrameError: the frame is unknown or malformed.
        PreconditionFailed: a list or map is too long.
    """
    if key not in _LAYOUTS or version != 1:
        raise FrameError(f"no frame with the key {key:#06x} and the version {version} is expected")
    kind, readers = _LAYOUTS[key]
    fields = _FieldReader(content)
    try:
        request = kind(*[read(fields) for read in readers])
    except FrameError as error:
        raise FrameError(f"{kind.__name__} is malformed: {error.text}") from None
    if fields.has_more:
        raise FrameError(f"{kind.__name__} is malformed: there are bytes behind its last field")
    return request, fields.has_long_name


def _checked_count(count: int) -> int:
    if count > STREAM_ITEMS_MAX:
        raise PreconditionFailed(f"a list or map in a request has more than {STREAM_ITEMS_MAX} items")
    return count
