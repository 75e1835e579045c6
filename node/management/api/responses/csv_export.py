"""Lists as CSV, for spreadsheets.

Names come from strangers. A spreadsheet takes a text such as `=HYPERLINK(...)` for a formula, and works it out. So each
such text gets a `'` before it, also after a letter that some spreadsheets take for the border between two cells.
"""

import csv
import io
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from node.management.api.responses.json_writer import dump, join, taken
from node.management.api.responses.pagination import pick
from node.system.cooperative import map_cooperatively

_FORMULA: Final = re.compile('(^|[,;|\t\r\n])([ "]*)(?=[=+@\uff1d\uff0b\uff20\uff0d-])')
"""The beginning of a formula. Some languages write the signs with other letters."""


async def make_csv(made: Iterable[Mapping[str, Any]], columns: str) -> bytes:
    """A line with the names of the columns, and one for each row.

    Args:
        made: the rows. Each is read once.
        columns: their names, with commas between; empty: all that a row has.
    """
    names = columns.split(",")
    if not columns:
        rows = await map_cooperatively(lambda row: row, made)
        known: dict[str, None] = {}
        await map_cooperatively(lambda row: known.update(dict.fromkeys(row)), rows)
        names, made = list(known), taken(rows)
    lines = await map_cooperatively(lambda row: _line([pick(row, name) for name in names]), made, at_once=1)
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
