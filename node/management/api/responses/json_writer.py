"""Encodes JSON responses cooperatively.

A response may have 100,000 rows, so it holds an iterator instead of a list. Each row is built when it is encoded and
freed right after; keeping all of them alive would cause long GC pauses.
"""

import asyncio
import json
import math
import zlib
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain, islice
from typing import Any, Final

from node.message.field_types import shown_bytes
from node.system.cooperative import yield_if_due

BATCH_ROWS: Final = 5
"""Rows encoded between two checks of the time slice."""
SHORT_MEMBERS_MAX: Final = 10
"""A list or an object with no more members is encoded in one step."""
LARGE_BODY_BYTES: Final = 1 << 20
"""From this size on, parts are joined in a thread, and a body is kept compressed until it is sent."""
CHUNK_BYTES: Final = 256 << 10


class EncodedRow(bytes):
    """A row that is JSON already. Either all rows of a list are, or none."""

    __slots__ = ()


@dataclass(slots=True, frozen=True)
class LongText:
    """A string that is made and encoded in pieces, because JSON may take six times the `size_bytes` of its source."""

    pieces: Callable[[], Iterator[str]]
    size_bytes: int


class _HasLongText(Exception):
    """`dump` has met one. Searching each value for them beforehand would slow all responses."""


async def encode_json(value: Any) -> bytes:
    """All of `stream_value`."""
    return await join([piece async for piece in stream_value(value)])


async def stream_value(value: Any) -> AsyncIterator[bytes]:
    """JSON in pieces. Long texts, lists and objects are encoded incrementally, also inside an object.

    An iterator is encoded as a list; None in it stands for a filtered-out row.
    """
    for piece in _pieces(value):
        yield piece
        await yield_if_due()


async def stream_batches(batches: AsyncIterator[Iterator[Any]]) -> AsyncIterator[bytes]:
    """One JSON list of all their rows, in small pieces."""
    sign = b"["
    async for rows in batches:
        while batch := list(islice(rows, BATCH_ROWS)):
            yield sign + _dump_rows(batch)
            sign = b","
            await yield_if_due()
    yield b"]" if sign == b"," else b"[]"


async def buffer_body(
    pieces: AsyncIterator[bytes], charge: Callable[[int], None]
) -> tuple[bytes | AsyncIterator[bytes], int]:
    """A body and its length. It is complete before its first byte is sent, so that a failure still gets its status.

    A long one waits in compressed chunks, which take little memory because rows are much alike. `charge` gets
    the size of each chunk that waits, and may raise.
    """

    async def chunks() -> AsyncIterator[bytes]:
        for each in plain:
            yield each
        for each in compressed:
            yield zlib.decompress(each)
            await yield_if_due()

    plain: list[bytes] = []
    compressed: list[bytes] = []
    body_bytes = 0
    while chunk := await _take(pieces):
        kept = plain if body_bytes < LARGE_BODY_BYTES else compressed
        kept.append(chunk if kept is plain else zlib.compress(chunk, zlib.Z_BEST_SPEED))
        charge(len(kept[-1]))
        body_bytes += len(chunk)
    return chunks() if compressed else b"".join(plain), body_bytes


async def stream_json(rows: Iterator[Any]) -> AsyncIterator[bytes]:
    """A JSON list in chunks. Each is built only after the previous one has been sent."""

    async def encode() -> AsyncIterator[bytes]:
        yield b"["
        for number, row in enumerate(rows):
            yield b"," if number else b""
            async for piece in stream_value(row):
                yield piece
        yield b"]"

    pieces = encode()
    while chunk := await _take(pieces):
        yield chunk


async def stream_bytes(body: bytes) -> AsyncIterator[bytes]:
    """Compression, TLS and the socket would each copy a body that they got at once."""
    for at in range(0, len(body), CHUNK_BYTES):
        yield body[at : at + CHUNK_BYTES]
        await yield_if_due()


async def join(parts: Sequence[bytes | memoryview]) -> bytes:
    if sum(map(len, parts)) < LARGE_BODY_BYTES:
        return b"".join(parts)
    return await asyncio.to_thread(b"".join, parts)


async def _take(pieces: AsyncIterator[bytes]) -> bytes:
    """The next chunk. It is empty at the end."""
    taken = bytearray()
    while len(taken) < CHUNK_BYTES and (piece := await anext(pieces, None)) is not None:
        taken += piece
    return bytes(taken)


def _pieces(value: Any) -> Iterator[bytes]:
    if isinstance(value, LongText):
        return chain([b'"'], (dump(piece)[1:-1] for piece in value.pieces()), [b'"'])
    if not any(map(_is_long, [value, *value.values()] if isinstance(value, dict) else [value])):
        with suppress(_HasLongText):
            return iter([dump(value)])
    return _object_pieces(value) if isinstance(value, dict) else _list_pieces(value)


def _is_long(value: Any) -> bool:
    return isinstance(value, Iterator) or (isinstance(value, list | dict) and len(value) > SHORT_MEMBERS_MAX)


def _object_pieces(members: dict[Any, Any]) -> Iterator[bytes]:
    for number, (name, member) in enumerate(members.items()):
        yield (b"," if number else b"{") + dump(str(name)) + b":"
        yield from _pieces(member)
    yield b"}"


def _list_pieces(members: Iterable[Any]) -> Iterator[bytes]:
    """Each batch gives a piece, even if all its rows are filtered out, because it has taken time."""
    rows, comma = iter(members), b""
    yield b"["
    while batch := list(islice(rows, BATCH_ROWS)):
        if present := [row for row in batch if row is not None] if rows is members else batch:
            try:
                yield comma + _dump_rows(present)
            except _HasLongText:
                for number, row in enumerate(present):
                    yield b"," if number else comma
                    yield from _pieces(row)
            comma = b","
        else:
            yield b""
    yield b"]"


def _dump_rows(rows: list[Any]) -> bytes:
    return b",".join(rows) if isinstance(rows[0], EncodedRow) else dump(rows)[1:-1]


def dump(value: Any) -> bytes:
    """Encode in one step. Bytes and non-finite numbers, which JSON lacks, become strings."""
    try:
        return _encode(value).encode()
    except ValueError:
        return json.dumps(_stringify_non_finite(value), separators=(",", ":"), default=_encode_other).encode()


def _stringify_non_finite(value: Any) -> Any:
    """Replace infinities and NaN, which AMQP tables allow and JSON does not, with strings."""
    if isinstance(value, dict):
        return {name: _stringify_non_finite(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [_stringify_non_finite(each) for each in value]
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


def _encode_other(value: object) -> object:
    """Bytes, which tables of AMQP may hold and JSON may not."""
    if isinstance(value, LongText):
        raise _HasLongText
    if isinstance(value, bytes):
        return shown_bytes(value)
    raise TypeError(f"{type(value).__name__} has no JSON")


_encode: Final = json.JSONEncoder(
    separators=(",", ":"), default=_encode_other, allow_nan=False, check_circular=False
).encode
