"""The properties of a message as the fields `properties`, `header_types` and `exact_headers` of its line.

Headers that JSON cannot show, such as two with one name, are also kept in `exact_headers`. Each counts only as long as
the line shows what it has shown at first.
"""

import marshal
from base64 import b64encode
from functools import lru_cache
from typing import Any, Final

from node.cli.dumps import values
from node.cli.dumps.values import BadValue
from node.message.content_header import header_fields, is_valid_header
from node.message.field_types import encode_longstr
from node.message.properties import BasicProperties

HEADER_START: Final = b"\x00\x3c" + bytes(10)
"""Of a content header, before its properties."""
CACHED_TABLES_MAX: Final = 256
CACHEABLE_BYTES_MAX: Final = 4096

_FLAGS: Final = {name: 0x8000 >> at for at, name in enumerate(BasicProperties.__dataclass_fields__)}
_INTEGER_BYTES: Final = {"delivery_mode": 1, "priority": 1, "timestamp": 8}


def show_properties(encoded: bytes) -> dict[str, Any]:
    """The fields of a line for a valid content header, given from its flags on."""
    flags, at = int.from_bytes(encoded[:2]), 2
    shown: dict[str, Any] = {}
    beside: dict[str, Any] = {}
    for name, flag in _FLAGS.items():
        if not flags & flag:
            continue
        if name == "headers":
            end = at + 4 + int.from_bytes(encoded[at : at + 4])
            show = _show_cached_headers if end - at <= CACHEABLE_BYTES_MAX else _show_headers
            shown[name], beside = show(encoded[at + 4 : end])
        elif name in _INTEGER_BYTES:
            end = at + _INTEGER_BYTES[name]
            shown[name] = values.show_integer(int.from_bytes(encoded[at:end]))
        else:
            end = at + 1 + encoded[at]
            shown[name] = values.show_text(encoded[at + 1 : end])
        at = end
    return {"properties": shown, **beside}


def _show_headers(table: bytes) -> tuple[dict[str, Any], dict[str, Any]]:
    """The headers, and the fields of the line that make them exact."""
    headers, types = values.show_table(table, 0, len(table))
    beside: dict[str, Any] = {"header_types": types} if types else {}
    try:
        is_exact = values.encode_table(headers, types) == table
    except BadValue:  # the escapes have made a name too long
        is_exact = False
    if not is_exact:
        beside["exact_headers"] = b64encode(table).decode()
    return headers, beside


_show_cached_headers = lru_cache(CACHED_TABLES_MAX)(_show_headers)


def encode_properties(line: dict[str, Any]) -> bytes:
    """The inverse of `show_properties`. A property that is null is not set. Raises BadValue."""
    given = line.get("properties")
    if given is None:
        return bytes(2)
    if not isinstance(given, dict):
        raise BadValue("properties must be an object")
    if not given.keys() <= _FLAGS.keys():
        unknown = next(name for name in given if name not in _FLAGS)
        raise BadValue(
            f"{unknown!r} is no property: put it into properties.headers, or use {', '.join(_FLAGS)}"
        )
    flags, parts = 0, []
    for name in sorted(given, key=_FLAGS.__getitem__, reverse=True):
        if (value := given[name]) is not None:
            flags |= _FLAGS[name]
            parts.append(_encode_headers(value, line) if name == "headers" else _encode_property(name, value))
    return flags.to_bytes(2) + b"".join(parts)


def _encode_property(name: str, value: Any) -> bytes:
    if name in _INTEGER_BYTES:
        number, limit = values.read_integer(value), 1 << 8 * _INTEGER_BYTES[name]
        if number is None or not 0 <= number < limit:
            raise BadValue(f"properties.{name} must be a whole number from 0 to {limit - 1}")
        return number.to_bytes(_INTEGER_BYTES[name])
    if type(value) is int and abs(value) <= values.EXACT_INTEGER_MAX:  # such as an expiration or an id
        value = str(value)
    try:
        return values.encode_short_text(value)
    except BadValue as error:
        raise BadValue(f"properties.{name} {error}") from None


def _encode_headers(headers: Any, line: dict[str, Any]) -> bytes:
    if not isinstance(headers, dict):
        raise BadValue("properties.headers must be an object")
    types = line.get("header_types")
    if line.get("exact_headers") is not None:
        return encode_longstr(_encode_exactly(headers, types, line["exact_headers"]))
    key = marshal.dumps((headers, types), 2)  # unlike a comparison, it tells 1 from true, and sees the order
    is_cacheable = len(key) <= CACHEABLE_BYTES_MAX
    if (table := _encoded_tables.get(key)) is None:
        table = encode_longstr(values.encode_table(headers, types))
        if len(_encoded_tables) >= CACHED_TABLES_MAX:
            _encoded_tables.clear()
        if is_cacheable:
            _encoded_tables[key] = table
    return table


_encoded_tables: Final[dict[bytes, bytes]] = {}


def _encode_exactly(headers: dict[str, Any], types: Any, exact: Any) -> bytes:
    types = types if isinstance(types, dict) else {}
    table, fields = _read_exact_headers(exact)
    first_headers, first_types = values.show_table(table, 0, len(table))
    unedited = {
        name
        for name, first in first_headers.items()
        if name in headers and _is_same(headers[name], types.get(name), first, first_types.get(name))
    }
    if len(unedited) == len(first_headers) and list(headers) == list(first_headers):
        return table
    encoded: dict[str, bytes] = {}
    for name, tagged in fields:
        shown = values.show_name(name)
        encoded[shown] = encoded.get(shown, b"") + len(name).to_bytes() + name + tagged
    return b"".join(
        [
            encoded[name] if name in unedited else values.encode_table({name: headers[name]}, types)
            for name in headers
        ]
    )


def _read_exact_headers(exact: Any) -> tuple[bytes, list[tuple[bytes, bytes]]]:
    try:
        table = values.decode_base64(str(exact))
        header = HEADER_START + _FLAGS["headers"].to_bytes(2) + encode_longstr(table)
    except BadValue:
        table = header = b""
    if not is_valid_header(header):
        raise BadValue("exact_headers is not as warren dump wrote it: delete that field")
    return table, header_fields(header)


def _is_same(value: Any, kind: Any, first: Any, first_kind: Any) -> bool:
    """They are compared in their encoded form, because jq writes 1.0 as 1."""
    try:
        return values.encode_value(value, kind) == values.encode_value(first, first_kind)
    except BadValue:
        return bool(value == first)
