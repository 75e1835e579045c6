"""The classes of AMQP methods: the annotated fields of a class are the arguments of its method, in their order.

The name of an annotation (Octet, Short, ... Bit; see AMQP 4.2.5) says how the argument is encoded. mypy sees the Python
type behind this name. So each field is written only once. Bits that follow each other share an octet, the lowest bit
first (AMQP 4.2.5.2).
"""

import struct
from annotationlib import get_annotations
from collections.abc import Callable
from dataclasses import dataclass
from typing import ClassVar, Final, dataclass_transform

from node.errors import AmqpError, CommandInvalid
from node.message import codec, field_types
from node.message.field_types import Reader
from node.protocols.amqp091.wire.scan_items import FRAME_END

type Octet = int
type Short = int
type Long = int
type Longlong = int
type Bit = bool
type Shortstr = str
type Longstr = bytes
type Table = field_types.Table

FIELD_TYPES: Final = ("Octet", "Short", "Long", "Longlong", "Bit", "Shortstr", "Longstr", "Table")

_FRAME_HEAD: Final = struct.Struct(">BHI")
_IDS: Final = struct.Struct(">HH")
_METHOD_FRAME: Final = 1


class Method:
    """The base of all methods. Pass arguments by name, because many methods begin with a field that nobody uses."""

    __slots__ = ()

    class_id: ClassVar[int] = 0
    method_id: ClassVar[int] = 0
    name: ClassVar[str] = ""
    """The name in the specification, for example `queue.declare-ok`."""
    synchronous: ClassVar[bool] = False
    has_content: ClassVar[bool] = False
    layout: ClassVar[tuple[tuple[str, str], ...]] = ()
    """Name and type (see FIELD_TYPES) of each argument, in order."""

    def encode(self) -> bytes:
        """Return the payload of the method frame: ids and arguments. Raises ValueError if a value does not fit."""
        parts = [_IDS.pack(self.class_id, self.method_id)]
        bit = 0
        for name, kind in self.layout:
            value = getattr(self, name)
            if kind != "Bit":
                parts.append(_ENCODERS[kind](value))
                bit = 0
                continue
            if bit % 8 == 0:
                parts.append(b"\x00")
            if value:
                parts[-1] = bytes((parts[-1][0] | 1 << bit % 8,))
            bit += 1
        return b"".join(parts)


METHODS_BY_ID: Final[dict[int, type[Method]]] = {}

_ENCODERS: Final[dict[str, Callable[..., bytes]]] = {
    "Octet": field_types.encode_octet,
    "Short": field_types.encode_short,
    "Long": field_types.encode_long,
    "Longlong": field_types.encode_longlong,
    "Shortstr": field_types.encode_shortstr,
    "Longstr": field_types.encode_longstr,
    "Table": codec.write_table,
}
_DECODERS: Final[dict[str, Callable[[Reader], object]]] = {
    "Octet": Reader.octet,
    "Short": Reader.short,
    "Long": Reader.long,
    "Longlong": Reader.longlong,
    "Shortstr": Reader.shortstr,
    "Longstr": Reader.longstr,
}


@dataclass_transform()
def amqp_method[M: Method](
    name: str, class_id: int, method_id: int, *, synchronous: bool = False, has_content: bool = False
) -> Callable[[type[M]], type[M]]:
    """A decorator that makes a dataclass of a method, and registers it under its ids."""

    def decorate(source: type[M]) -> type[M]:
        layout = tuple((field, kind.__name__) for field, kind in get_annotations(source).items())
        assert all(kind in FIELD_TYPES for _, kind in layout), f"{name} has a field of an unknown type"
        source.__doc__ = source.__doc__ or name  # or else `dataclass` makes one, which is slow
        method_class = dataclass(slots=True)(source)
        method_class.name = name
        method_class.class_id = class_id
        method_class.method_id = method_id
        method_class.synchronous = synchronous
        method_class.has_content = has_content
        method_class.layout = layout
        key = class_id << 16 | method_id
        assert key not in METHODS_BY_ID, f"{name} has the ids of {METHODS_BY_ID[key].name}"
        METHODS_BY_ID[key] = method_class
        return method_class

    return decorate


def decode_method(method_id: int, args: bytes) -> Method:
    """Decode the arguments of a method. `method_id` is `class << 16 | method`.

    Raises 503 for an unknown method, 501 for malformed arguments, and 502 if a table nests too deep.
    """
    method_class = METHODS_BY_ID.get(method_id)
    if method_class is None:
        msg = "unimplemented method"
        raise CommandInvalid(msg, method_id >> 16, method_id & 0xFFFF)
    try:
        build: Callable[..., Method] = method_class
        return build(*_decode_fields(method_class, args))
    except AmqpError as error:
        error.class_id, error.method_id = method_class.class_id, method_class.method_id
        raise


def frame(frame_type: int, channel: int, payload: bytes) -> bytes:
    return _FRAME_HEAD.pack(frame_type, channel, len(payload)) + payload + bytes((FRAME_END,))


def method_frame(channel: int, method: Method) -> bytes:
    return frame(_METHOD_FRAME, channel, method.encode())


def _decode_fields(method: type[Method], args: bytes) -> list[object]:
    """As in RabbitMQ, short strings must be UTF-8, except for the names in tables and the address of a message."""
    reader = Reader(args, text_errors="surrogateescape" if method.has_content else "strict")
    values: list[object] = []
    bit = bits = 0
    for _, kind in method.layout:
        if kind != "Bit":
            if kind == "Table":
                table, reader.offset = codec.read_table(args, reader.offset, "surrogateescape")
                values.append(table)
            else:
                values.append(_DECODERS[kind](reader))
            bit = 0
            continue
        if bit % 8 == 0:
            bits = reader.octet()
        values.append(bool(bits >> bit % 8 & 1))
        bit += 1
    reader.finish()
    return values
