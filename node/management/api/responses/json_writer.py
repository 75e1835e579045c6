"""Encodes JSON responses cooperatively.

A response may have 100,000 rows, so it holds an iterator instead of a list. Each row is built when it is encoded and
freed right after; keeping all of them alive would cause long GC pauses.
"""

import asyncio
import json
import math
import zlib
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import islice
from typing import Any, Final

from node.message.field_types import shown_bytes
from node.system.cooperative import yield_if_due

BATCH_ROWS: Final = 5
"""Rows encoded between two checks of the time slice."""
SHORT_MEMBERS_MAX: Final = 10
"""A list or an object with no more members is encoded in one step."""
LARGE_BODY_BYTES: Final = 1 << 20
"""From this size on, parts are joined in a thread, and a list is kept compressed until it is sent."""
CHUNK_BYTES: Final = 256 << 10


class EncodedRow(bytes):
    """A row that is JSON already. Either all rows of a list are, or none."""

    __slots__ = ()


async def encode_json(value: Any) -> bytes:
    """An iterator is encoded as a list; None in it stands for a filtered-out row."""
    return await join(await _parts(value))


async def stream_batches(batches: AsyncIterator[Iterator[Any]]) -> AsyncIterator[bytes]:
    """One JSON list of all their rows, in small pieces."""
    sign = b"["
    async for rows in batches:
        while batch := list(islice(rows, BATCH_ROWS)):
            yield sign + _dump_rows(batch)
            sign = b","
            await yield_if_due()
    yield b"]" if sign == b"," else b"[]"


async def buffer_body(pieces: AsyncIterator[bytes]) -> tuple[bytes | AsyncIterator[bytes], int]:
    """A body and its length. It is complete before its first byte is sent, so that a failure still gets its status.

    A long one waits in compressed chunks, which take little memory because rows are much alike.
    """

    async def take(size_bytes: int) -> bytes:
        taken = bytearray()
        while len(taken) < size_bytes and (piece := await anext(pieces, None)) is not None:
            taken += piece
        return bytes(taken)

    async def chunks() -> AsyncIterator[bytes]:
        yield first
        for each in rest:
            yield zlib.decompress(each)
            await yield_if_due()

    first = await take(LARGE_BODY_BYTES)
    rest: list[bytes] = []
    body_bytes = len(first)
    while chunk := await take(CHUNK_BYTES):
        rest.append(zlib.compress(chunk, zlib.Z_BEST_SPEED))
        body_bytes += len(chunk)
    return chunks() if rest else first, body_bytes


async def stream_json(rows: Iterator[Any]) -> AsyncIterator[bytes]:
    """A JSON list, row by row. A row is built only after the previous one has been sent."""
    yield b"["
    for number, row in enumerate(map(dump, rows)):
        yield b"," + row if number else row
        await yield_if_due()
    yield b"]"


async def join(parts: Sequence[bytes | memoryview]) -> bytes:
    if sum(map(len, parts)) < LARGE_BODY_BYTES:
        return b"".join(parts)
    return await asyncio.to_thread(b"".join, parts)


async def _parts(value: Any) -> list[bytes | memoryview]:
    """JSON in parts. Long lists and objects are encoded incrementally, also inside an object."""
    if isinstance(value, Iterator):
        return await _encode_list(value, has_gaps=True)
    if isinstance(value, list) and _is_long(value):
        return await _encode_list(iter(value), has_gaps=False)
    if not isinstance(value, dict) or not any(map(_is_long, [value, *value.values()])):
        return [dump(value)]
    parts: list[bytes | memoryview] = []
    for name, member in value.items():
        parts += [b"," if parts else b"{", dump(str(name)), b":", *await _parts(member)]
        await yield_if_due()
    return [*parts, b"}"]


def _is_long(value: Any) -> bool:
    return isinstance(value, Iterator) or (isinstance(value, list | dict) and len(value) > SHORT_MEMBERS_MAX)


async def _encode_list(rows: Iterator[Any], *, has_gaps: bool) -> list[bytes | memoryview]:
    parts: list[bytes | memoryview] = [b"["]
    while batch := list(islice(rows, BATCH_ROWS)):
        if present := [row for row in batch if row is not None] if has_gaps else batch:
            parts += [b"," if len(parts) > 1 else b"", _dump_rows(present)]
        await yield_if_due()
    return [*parts, b"]"]


def _dump_rows(rows: list[Any]) -> bytes:
    return b",".join(rows) if isinstance(rows[0], EncodedRow) else dump(rows)[1:-1]


def dump(value: Any) -> bytes:
    """Encode in one step. Bytes and non-finite numbers, which JSON lacks, become strings."""
    try:
        return _encode(value).encode()
    except ValueError:
        return json.dumps(_stringify_non_finite(value), separators=(",", ":"), default=_encode_bytes).encode()


def _stringify_non_finite(value: Any) -> Any:
    """Replace infinities and NaN, which AMQP tables allow and JSON does not, with strings."""
    if isinstance(value, dict):
        return {name: _stringify_non_finite(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [_stringify_non_finite(each) for each in value]
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


def _encode_bytes(value: object) -> object:
    """Bytes, which tables of AMQP may hold and JSON may not."""
    if isinstance(value, bytes):
        return shown_bytes(value)
    raise TypeError(f"{type(value).__name__} has no JSON")


_encode: Final = json.JSONEncoder(
    separators=(",", ":"), default=_encode_bytes, allow_nan=False, check_circular=False
).encode
