"""The elementary data types of AMQP 4.2.5, and their bytes: integers, strings, field tables and arrays.

This module encodes and decodes the arguments of methods, and properties if somebody needs them. Plain messages do not
pass through it. Whatever the bytes are, decoding raises nothing but AmqpError. Encoding raises ValueError for a wrong
value, because such a value is a bug in Warren.

A decoded value remembers its type in AMQP. The plain Python types stand for the most usual types of AMQP, and
subclasses of int, float and bytes for the others. So a table has the same bytes when it is encoded again. A value of a
subclass is equal to the plain value: 1 as `b` equals 1 as `l`, as clients expect when they declare a queue again.
"""

import math
import struct
from base64 import encodebytes
from collections.abc import Mapping
from typing import Any, ClassVar, Final, NamedTuple, NoReturn

from node.errors import AmqpSyntaxError, FrameError

TABLE_DEPTH_MAX: Final = 32
"""How deep tables and arrays may nest. Real headers nest 3 deep (x-death). The decoder is recursive, so it needs a
bound."""

_SHORT = struct.Struct(">H")
_LONG = struct.Struct(">I")
_LONGLONG = struct.Struct(">Q")


class Byte(int):
    """Tag b, 8 bits signed."""

    type_name: ClassVar[str] = "byte"


class UnsignedByte(int):
    """Tag B, 8 bits unsigned."""

    type_name: ClassVar[str] = "unsignedbyte"


class Short(int):
    """Tag s, 16 bits signed."""

    type_name: ClassVar[str] = "short"


class UnsignedShort(int):
    """Tag u, 16 bits unsigned."""

    type_name: ClassVar[str] = "unsignedshort"


class UnsignedInt(int):
    """Tag i, 32 bits unsigned. A plain int has the tag I (32 bits signed) if it fits, else the tag l."""

    type_name: ClassVar[str] = "unsignedint"


LONG_MAX = (1 << 63) - 1


class Long(int):
    """Tag l (or L), 64 bits signed."""

    type_name: ClassVar[str] = "long"


class Timestamp(int):
    """Tag T, seconds since 1970, 64 bits unsigned."""

    type_name: ClassVar[str] = "timestamp"


class Float(float):
    """Tag f, 32 bits. A plain float has the tag d."""

    type_name: ClassVar[str] = "float"


class LongstrBytes(bytes):
    """Tag S, with bytes that are not UTF-8. With UTF-8, the value is a plain str. Plain bytes have the tag x."""

    type_name: ClassVar[str] = "longstr"


class Decimal(NamedTuple):
    """Tag D: value / 10 ** scale."""

    scale: int
    value: int


type FieldValue = (
    "bool | int | float | str | bytes | Decimal | list[FieldValue] | dict[str, FieldValue] | None"
)
type Table = dict[str, FieldValue]

_INTEGER_CODECS: Final[dict[int, tuple[struct.Struct, type[int]]]] = {
    ord("b"): (struct.Struct(">b"), Byte),
    ord("B"): (struct.Struct(">B"), UnsignedByte),
    ord("s"): (struct.Struct(">h"), Short),
    ord("u"): (struct.Struct(">H"), UnsignedShort),
    ord("I"): (struct.Struct(">i"), int),
    ord("i"): (struct.Struct(">I"), UnsignedInt),
    ord("l"): (struct.Struct(">q"), Long),
    ord("L"): (struct.Struct(">q"), Long),
    ord("T"): (struct.Struct(">Q"), Timestamp),
}
_FLOAT_CODECS: Final[dict[int, tuple[struct.Struct, type[float]]]] = {
    ord("f"): (struct.Struct(">f"), Float),
    ord("d"): (struct.Struct(">d"), float),
}
_INTEGER_TAGS: Final[dict[type[int], int]] = {
    kind: tag for tag, (_, kind) in _INTEGER_CODECS.items() if tag != ord("L")
}


def format_erlang_binary(data: bytes) -> str:
    """Bytes as error texts show them: `<<>>`, `<<"text">>` or `<<1,2,3>>`. Long ones are cut."""
    shown = data[:256]
    if not shown:
        return "<<>>"
    if all(32 <= octet < 127 for octet in shown):
        return f'<<"{shown.decode("ascii")}">>'
    return f"<<{','.join(map(str, shown))}>>"


def shown_bytes(data: bytes) -> str:
    """Bytes as the HTTP API shows them: as text if they are UTF-8, else in base64, in the words of RabbitMQ."""
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return f"Not UTF-8, base64 is: {encodebytes(data).decode('ascii').rstrip()}"


def shown_text(text: str) -> str:
    """The same for a short string that has kept its bytes. JSON with lone surrogates would stop strict parsers."""
    return text if text.isascii() else shown_bytes(text.encode("utf-8", "surrogateescape"))


def shown(value: Any) -> Any:
    """A field value as JSON."""
    if isinstance(value, dict):
        return {shown_text(key): shown(each) for key, each in value.items()}
    if isinstance(value, list):
        return [shown(each) for each in value]
    if isinstance(value, str):
        return shown_text(value)
    if isinstance(value, bytes | bytearray):
        return shown_bytes(bytes(value))
    if isinstance(value, Decimal):
        return value.value / 10**value.scale
    if isinstance(value, float) and not math.isfinite(value):
        return str(value)
    return value


class Reader:
    """Reads one value after the other from bytes. Each method raises 501 FrameError if there is no such value.

    Args:
        text_errors: what to do if a shortstr is not UTF-8. "strict": raise, for the arguments of methods.
            "surrogateescape": keep the bytes, so that properties leave as they came.
    """

    __slots__ = ("_data", "_text_errors", "offset")

    def __init__(self, data: bytes, offset: int = 0, *, text_errors: str = "strict") -> None:
        self._data = data
        self._text_errors = text_errors
        self.offset = offset

    def fail(self) -> NoReturn:
        msg = f"cannot decode {format_erlang_binary(self._data)}"
        raise FrameError(msg)

    def finish(self) -> None:
        """Raise if bytes are left over."""
        if self.offset != len(self._data):
            self.fail()

    def take(self, count: int) -> bytes:
        end = self.offset + count
        if end > len(self._data):
            self.fail()
        taken = self._data[self.offset : end]
        self.offset = end
        return taken

    def octet(self) -> int:
        return self.take(1)[0]

    def short(self) -> int:
        return int.from_bytes(self.take(2), "big")

    def long(self) -> int:
        return int.from_bytes(self.take(4), "big")

    def longlong(self) -> int:
        return int.from_bytes(self.take(8), "big")

    def shortstr(self) -> str:
        """Up to 255 bytes of UTF-8."""
        encoded = self.take(self.octet())
        try:
            return encoded.decode("utf-8", self._text_errors)
        except UnicodeDecodeError:
            msg = "Malformed UTF-8 in shortstr"
            raise FrameError(msg) from None

    def longstr(self) -> bytes:
        """Up to 4 GiB of any bytes."""
        return self.take(self.long())

    def table(self, depth: int = 1) -> Table:
        """A field table. If a name comes twice, the later value counts. Raises 502 if the table nests too deep."""
        end = self._nested_end(depth)
        table: Table = {}
        while self.offset < end:
            name = self.shortstr()
            table[name] = self.value(depth)
        if self.offset != end:
            self.fail()
        return table

    def array(self, depth: int = 1) -> list[FieldValue]:
        """A field array. Raises 502 if it nests too deep."""
        end = self._nested_end(depth)
        array: list[FieldValue] = []
        while self.offset < end:
            array.append(self.value(depth))
        if self.offset != end:
            self.fail()
        return array

    def value(self, depth: int = 1) -> FieldValue:
        """A field value, after its tag. It is inside `depth` tables and arrays."""
        tag = self.octet()
        if tag in _INTEGER_CODECS:
            packing, integer = _INTEGER_CODECS[tag]
            return integer(packing.unpack(self.take(packing.size))[0])
        if tag in _FLOAT_CODECS:
            packing, number = _FLOAT_CODECS[tag]
            return number(packing.unpack(self.take(packing.size))[0])
        return self._non_numeric_value(tag, depth)

    def _non_numeric_value(self, tag: int, depth: int) -> FieldValue:
        match chr(tag):
            case "S":
                return _text_or_bytes(self.longstr())
            case "t":
                return self.octet() != 0
            case "F":
                return self.table(depth + 1)
            case "A":
                return self.array(depth + 1)
            case "x":
                return self.longstr()
            case "D":
                return Decimal(self.octet(), self.long())
            case "V":
                return None
            case _:
                return self.fail()

    def _nested_end(self, depth: int) -> int:
        if depth > TABLE_DEPTH_MAX:
            msg = f"table is nested deeper than {TABLE_DEPTH_MAX}"
            raise AmqpSyntaxError(msg)
        length = self.long()
        end = self.offset + length
        if end > len(self._data):
            self.fail()
        return end


def _text_or_bytes(data: bytes) -> str | LongstrBytes:
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return LongstrBytes(data)


def encode_octet(value: int) -> bytes:
    if not 0 <= value <= 255:
        raise ValueError(f"octet {value} out of range")
    return bytes((value,))


def encode_short(value: int) -> bytes:
    return _pack(_SHORT, value)


def encode_long(value: int) -> bytes:
    return _pack(_LONG, value)


def encode_longlong(value: int) -> bytes:
    return _pack(_LONGLONG, value)


def encode_shortstr(text: str) -> bytes:
    """Encode a shortstr. Raises ValueError if it is longer than 255 bytes."""
    encoded = text.encode("utf-8", "surrogateescape")
    if len(encoded) > 255:
        msg = f"shortstr of {len(encoded)} bytes, more than 255"
        raise ValueError(msg)
    return bytes((len(encoded),)) + encoded


def cut_to_shortstr(text: str) -> str:
    """The longest beginning of a text that fits into a shortstr."""
    encoded = text.encode("utf-8", "surrogateescape")
    return text if len(encoded) <= 255 else encoded[:255].decode("utf-8", "ignore")


def encode_longstr(data: bytes) -> bytes:
    return _pack(_LONG, len(data)) + data


def encode_table(table: Mapping[str, FieldValue]) -> bytes:
    """Encode a field table with its length, in the order of the dict. Raises ValueError if AMQP has no such value."""
    return encode_longstr(
        b"".join([encode_shortstr(name) + encode_value(value) for name, value in table.items()])
    )


def decode_table(data: bytes) -> Table:
    """Decode a field table with its length. `data` must have nothing else. Raises 501 or 502."""
    reader = Reader(data)
    table = reader.table()
    reader.finish()
    return table


def encode_value(value: FieldValue) -> bytes:
    """Encode a field value with its tag. Raises ValueError if AMQP has no such value."""
    if isinstance(value, bool):
        return b"t\x01" if value else b"t\x00"
    if isinstance(value, int):
        return _encode_integer(value)
    if isinstance(value, float):
        return (
            b"f" + _pack(_FLOAT_CODECS[ord("f")][0], value)
            if isinstance(value, Float)
            else _encode_double(value)
        )
    if isinstance(value, str):
        return b"S" + encode_longstr(value.encode("utf-8", "surrogateescape"))
    if isinstance(value, bytes):
        return (b"S" if isinstance(value, LongstrBytes) else b"x") + encode_longstr(value)
    return _encode_compound(value)


def type_name(value: FieldValue) -> str:
    """The name of the type of a field value in error texts, for example `longstr` or `signedint`."""
    if isinstance(value, Byte | UnsignedByte | Short | UnsignedShort | UnsignedInt | Long | Timestamp):
        return value.type_name
    if isinstance(value, Float | LongstrBytes):
        return value.type_name
    if isinstance(value, bool):
        return "bool"
    if isinstance(value, int):
        return "signedint" if _fits_signed_int(value) else "long"
    if value is None:
        return "void"
    return _PLAIN_TYPE_NAMES[type(value)]


_PLAIN_TYPE_NAMES: Final[dict[type, str]] = {
    float: "double",
    str: "longstr",
    bytes: "binary",
    Decimal: "decimal",
    list: "array",
    dict: "table",
}


def _fits_signed_int(value: int) -> bool:
    return -(1 << 31) <= value < 1 << 31


def _encode_integer(value: int) -> bytes:
    kind = type(value)
    if kind not in _INTEGER_TAGS:
        kind = int
    if kind is int and not _fits_signed_int(value):
        kind = Long
    tag = _INTEGER_TAGS[kind]
    return bytes((tag,)) + _pack(_INTEGER_CODECS[tag][0], value)


def _encode_compound(value: object) -> bytes:
    if value is None:
        return b"V"
    if isinstance(value, Decimal):
        return b"D" + _pack(struct.Struct(">BI"), *value)
    if isinstance(value, list):
        return b"A" + encode_longstr(b"".join(map(encode_value, value)))
    if isinstance(value, dict):
        return b"F" + encode_table(value)
    msg = f"AMQP has no field type for {type(value).__name__}"
    raise ValueError(msg)


def _encode_double(value: float) -> bytes:
    return b"d" + struct.pack(">d", value)


def _pack(packing: struct.Struct, *values: float) -> bytes:
    try:
        return packing.pack(*values)
    except struct.error, OverflowError:
        msg = f"{', '.join(map(str, values))} is out of range"
        raise ValueError(msg) from None
