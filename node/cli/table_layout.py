"""Lays out a table: in plain columns for a pipe, and within the width of a terminal for a person.

No value is cut off, because names and ids get copied into the next command. What has no room in its row moves below
it, or below the table if all rows have the same value.
"""

import re
import unicodedata
from collections.abc import Iterator, Sequence
from typing import Final

EMPTY: Final = "-"
"""The cell of a value that is not set."""
LONG_COLUMNS_MIN: Final = 41
"""A column of this width holds prose or very long names."""
WRAPPED_COLUMNS_MIN: Final = 30
TERMINAL_COLUMNS_MIN: Final = 20
_GAP: Final = "  "
_INDENT: Final = 4
_WORD: Final = re.compile(r" *(?:`[^`]*`|[^ ])+")
"""With the spaces before it. A command in backticks is one word."""

Row = Sequence[str]


def display_width(text: str) -> int:
    """How many columns of a terminal the text takes."""
    if text.isascii():
        return len(text)
    wide = sum(unicodedata.east_asian_width(each) in "WF" for each in text)
    return len(text) + wide - sum(unicodedata.combining(each) > 0 for each in text)


def align(lines: Sequence[Row]) -> list[str]:
    """Each column is as wide as its widest cell."""
    widths = _column_widths(lines)
    return [_join(line, widths) for line in lines]


def fit(header: Row, rows: Sequence[Row], columns: int) -> list[str]:
    """As `align`, in lines of at most `columns`."""
    columns, widths = max(columns, TERMINAL_COLUMNS_MIN), _column_widths([header, *rows])
    if _total(widths) <= columns or not rows:
        return align([header, *rows])
    # A very long name gets a line of its own, so that it does not crowd out the other columns.
    name_widths = [display_width(row[0]) for row in rows]
    widths[0] = max([display_width(header[0]), *[each for each in name_widths if each <= columns // 2]])
    common = {at for at in range(1, len(header)) if all(row[at] == rows[0][at] for row in rows)}
    kept = _choose_columns(rows[0], widths, common, columns)
    moved = [at for at in range(len(header)) if at not in kept]
    below_table = [at for at in moved if at in common and len(rows) > 1]
    below_row = [at for at in moved if at not in below_table]
    kept_widths = [widths[at] for at in kept]
    lines = list(_row_lines([header[at] for at in kept], kept_widths, columns))
    for row in rows:
        lines += _row_lines([row[at] for at in kept], kept_widths, columns)
        lines += _labelled_lines(" " * _INDENT, [(header[at], row[at]) for at in below_row], columns)
    return [
        *lines,
        *_labelled_lines("in all rows: ", [(header[at], rows[0][at]) for at in below_table], columns),
    ]


def _choose_columns(first_row: Row, widths: Sequence[int], common: set[int], columns: int) -> list[int]:
    """The first to give way are the empty columns, then the common ones, the long ones, and those to the right."""
    needed = list(widths)
    if needed[-1] >= LONG_COLUMNS_MIN:
        needed[-1] = WRAPPED_COLUMNS_MIN

    filled = [at for at in range(1, len(widths)) if at not in common or first_row[at] != EMPTY]
    kept = [0]
    for at in sorted(filled, key=lambda at: (at in common, needed[at] >= LONG_COLUMNS_MIN, at)):
        if _total([needed[each] for each in (*kept, at)]) <= columns:
            kept.append(at)
    return sorted(kept)


def _row_lines(cells: Row, widths: Sequence[int], columns: int) -> Iterator[str]:
    """The last cell wraps within its column."""
    name, *others = cells
    if not others or display_width(name) > widths[0]:
        yield from _break(name, columns)
        name = ""
    if others:
        start = _total(widths[:-1]) + len(_GAP)
        first, *rest = _break(others[-1], columns - start)
        yield _join([name, *others[:-1], first], widths)
        yield from (" " * start + line for line in rest)


def _labelled_lines(lead: str, cells: Sequence[tuple[str, str]], columns: int) -> Iterator[str]:
    """A value stays with its label, unless both are longer than a line."""
    lines = [""]
    room = columns - len(lead)
    for text in (f"{label}: {value}" for label, value in cells if value != EMPTY):
        if lines[-1] and display_width(f"{lines[-1]}{_GAP}{text}") <= room:
            lines[-1] += f"{_GAP}{text}"
        else:
            lines += _break(text, room)
    for number, line in enumerate(lines[1:]):
        yield (" " * len(lead) if number else lead) + line


def _break(text: str, columns: int) -> list[str]:
    """Between words, and within one only if it is longer than a line."""
    if display_width(text) <= columns:
        return [text]
    lines = [""]
    for word in _WORD.findall(text):
        if display_width(lines[-1] + word) <= columns:
            lines[-1] += word
        elif display_width(word.lstrip()) <= columns:
            lines.append(word.lstrip())
        else:
            for character in word:
                if display_width(lines[-1] + character) > columns:
                    lines.append("")
                lines[-1] += character
    return lines


def _column_widths(lines: Sequence[Row]) -> list[int]:
    return [max(map(display_width, column)) for column in zip(*lines, strict=True)]


def _total(widths: Sequence[int]) -> int:
    return sum(widths) + len(_GAP) * (len(widths) - 1)


def _join(cells: Row, widths: Sequence[int]) -> str:
    padded = [text + " " * (width - display_width(text)) for text, width in zip(cells, widths, strict=True)]
    return _GAP.join(padded).rstrip()
