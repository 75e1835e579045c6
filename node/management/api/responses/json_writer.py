"""Makes JSON of answers while the clients of the node go on.

An answer may have 100,000 rows. So it has an iterator in place of a long list. Each row is made when its turn comes,
and is gone when it has become text. Python would otherwise look for garbage among all of them, which takes long.
"""

import asyncio
import json
import math
from collections.abc import AsyncIterator, Iterator, Sequence
from itertools import islice
from typing import Any, Final, TypeVar

from node.message.field_types import shown_bytes
from node.system.cooperative import yield_if_due

TOGETHER: Final = 10
"""So many rows become text together, before somebody looks at the clock."""
LONG_BYTES: Final = 1 << 20
"""It takes long to join so many bytes. So Python does it in another thread, and clients need not wait."""
Row = TypeVar("Row")


def taken(rows: list[Row]) -> Iterator[Row]:
    """Each row of a list that nobody else needs. The list forgets it, so its memory is free as soon as it is used."""
    rows.reverse()
    while rows:
        yield rows.pop()


async def encode_json(value: Any) -> bytes:
    """Make JSON. An iterator becomes a list; None in it stands for something that does not belong to the answer."""
    return await join(await _parts(value))


async def stream_json(rows: Iterator[Any]) -> AsyncIterator[bytes]:
    """Make a list in JSON, row by row. A row is made only when the one before it has gone to the reader."""
    yield b"["
    for number, row in enumerate(map(dump, rows)):
        yield b"," + row if number else row
        await yield_if_due()
    yield b"]"


async def join(parts: Sequence[bytes | memoryview]) -> bytes:
    """Put the parts of an answer together."""
    if sum(map(len, parts)) < LONG_BYTES:
        return b"".join(parts)
    return await asyncio.to_thread(b"".join, parts)


async def _parts(value: Any) -> list[bytes | memoryview]:
    """JSON in parts. What is long is read piece by piece, also in an object."""
    if isinstance(value, Iterator):
        return await _list(value, has_gaps=True)
    if isinstance(value, list) and _is_long(value):
        return await _list(iter(value), has_gaps=False)
    if not isinstance(value, dict) or not any(map(_is_long, [value, *value.values()])):
        return [dump(value)]
    parts: list[bytes | memoryview] = []
    for name, member in value.items():
        parts += [b"," if parts else b"{", dump(str(name)), b":", *await _parts(member)]
        await yield_if_due()
    return [*parts, b"}"]


def _is_long(value: Any) -> bool:
    return isinstance(value, Iterator) or (isinstance(value, list | dict) and len(value) > TOGETHER)


async def _list(rows: Iterator[Any], *, has_gaps: bool) -> list[bytes | memoryview]:
    parts: list[bytes | memoryview] = [b"["]
    while some := list(islice(rows, TOGETHER)):
        if there := [row for row in some if row is not None] if has_gaps else some:
            parts += [b"," if len(parts) > 1 else b"", memoryview(dump(there))[1:-1]]
        await yield_if_due()
    return [*parts, b"]"]


def dump(value: Any) -> bytes:
    """JSON in one go. What JSON lacks becomes text: bytes, and numbers that are not finite."""
    try:
        return json.dumps(value, separators=(",", ":"), default=_plain, allow_nan=False).encode()
    except ValueError:
        return json.dumps(_finite(value), separators=(",", ":"), default=_plain).encode()


def _finite(value: Any) -> Any:
    """The same with texts for infinite numbers and for NaN, which tables of AMQP may hold and JSON may not."""
    if isinstance(value, dict):
        return {name: _finite(each) for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [_finite(each) for each in value]
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


def _plain(value: object) -> object:
    """Bytes, which tables of AMQP may hold and JSON may not."""
    if isinstance(value, bytes):
        return shown_bytes(value)
    raise TypeError(f"{type(value).__name__} has no JSON")
