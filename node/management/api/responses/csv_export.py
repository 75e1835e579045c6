"""Lists as CSV, escaped against formula injection.

Names are untrusted, and a spreadsheet evaluates a cell such as `=HYPERLINK(...)`. So a `'` is inserted before a
formula sign at the start of a value, and after any character that some spreadsheets treat as a separator.
"""

import csv
import io
import json
import re
import zlib
from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import Any, Final

from node.management.api.responses.json_writer import dump
from node.management.api.responses.pagination import column_value
from node.system.cooperative import drain, map_cooperatively, yield_if_due

COMPRESSED_BATCH_ROWS: Final = 20
_FORMULA_SIGN: Final = re.compile("[=+@\uff1d\uff0b\uff20\uff0d-]")
_FORMULA: Final = re.compile('(^|[,;|\t\r\n])([ "]*)(?=[=+@\uff1d\uff0b\uff20\uff0d-])')
"""The start of a formula, including the full-width signs."""


async def stream_csv(batches: AsyncIterator[Iterator[Any]], columns: str) -> AsyncIterator[bytes]:
    """A header line and one line per row. `columns` is comma-separated; empty: all keys of all rows."""
    if columns:
        names = columns.split(",")
        yield _line(names)
        async for rows in batches:
            for row in rows:
                yield _line([column_value(row, name) for name in names])
                await yield_if_due()
        return
    # The header needs all rows. They wait compressed, because they are much alike.
    keys: dict[str, None] = {}
    waiting = []
    async for rows in batches:
        while batch := await map_cooperatively(_cells, islice(rows, COMPRESSED_BATCH_ROWS), at_once=1):
            keys |= dict.fromkeys(chain.from_iterable(batch))
            waiting.append(zlib.compress(json.dumps(batch).encode(), 1))
    yield _line(keys)
    for packed in drain(waiting):
        for row in json.loads(zlib.decompress(packed)):
            yield _join([row.get(name, "") for name in keys])
            await yield_if_due()


def _cells(row: Mapping[str, Any]) -> dict[str, Any]:
    return dict(zip(row, map(_cell, row.values()), strict=True))


def _line(values: Iterable[Any]) -> bytes:
    return _join(map(_cell, values))


def _join(cells: Iterable[Any]) -> bytes:
    text = io.StringIO()
    csv.writer(text, quoting=csv.QUOTE_NONNUMERIC).writerow(cells)
    return text.getvalue().encode(errors="replace")


def _cell(value: Any) -> str | int | float:
    if value is None:
        return ""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    if isinstance(value, list | tuple) and all(isinstance(each, str) for each in value):
        value = ", ".join(value)
    text = value if isinstance(value, str) else dump(value).decode()
    return _FORMULA.sub(r"\1\2'", text) if _FORMULA_SIGN.search(text) else text
