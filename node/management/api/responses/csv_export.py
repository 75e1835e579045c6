"""Lists as CSV, escaped against formula injection.

Names are untrusted, and a spreadsheet evaluates a cell such as `=HYPERLINK(...)`. So a `'` is inserted before a
formula sign at the start of a value, and after any character that some spreadsheets treat as a separator.
"""

import csv
import io
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from node.management.api.responses.json_writer import dump, join
from node.management.api.responses.pagination import column_value
from node.system.cooperative import drain, map_cooperatively

_FORMULA: Final = re.compile('(^|[,;|\t\r\n])([ "]*)(?=[=+@\uff1d\uff0b\uff20\uff0d-])')
"""The start of a formula, including the full-width signs."""


async def make_csv(items: Iterable[Mapping[str, Any]], columns: str) -> bytes:
    """A header line and one line per row. `columns` is comma-separated; empty: all keys of all rows."""
    names = columns.split(",")
    if not columns:
        rows = await map_cooperatively(lambda row: row, items, at_once=1)  # taking one renders it
        keys: dict[str, None] = {}
        await map_cooperatively(lambda row: keys.update(dict.fromkeys(row)), rows)
        names, items = list(keys), drain(rows)
    lines = await map_cooperatively(
        lambda row: _line([column_value(row, name) for name in names]), items, at_once=1
    )
    return await join([_line(names), *lines])


def _line(values: Iterable[Any]) -> bytes:
    text = io.StringIO()
    csv.writer(text, quoting=csv.QUOTE_NONNUMERIC).writerow(map(_cell, values))
    return text.getvalue().encode(errors="replace")


def _cell(value: Any) -> str | int | float:
    if value is None:
        return ""
    if isinstance(value, int | float) and not isinstance(value, bool):
        return value
    if isinstance(value, list | tuple) and all(isinstance(each, str) for each in value):
        value = ", ".join(value)
    text = value if isinstance(value, str) else dump(value).decode()
    return _FORMULA.sub(r"\1\2'", text)
