"""Lists: pages, order, filter and columns are the same for all of them.

A node may have 100,000 bindings, and its clients share the event loop with this. So only the rows that are answered are
shown, and all that is done with each row is done in pieces (`node/system/cooperative.py`).
"""

import asyncio
import re
import sys
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Generic, TypeVar

from node.broker.metadata.accounts.permissions import read_pattern
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.responses.json_writer import taken
from node.management.api.responses.sorting import sorted_cooperatively
from node.system.cooperative import clear_cooperatively, filter_cooperatively, map_cooperatively

PAGE_SIZE_USUAL = 100
PAGE_SIZE_MAX = 500
FORMATS = ("csv", "json")

_NUMBER = re.compile("[1-9][0-9]{0,8}")
Row = TypeVar("Row")
Shown = dict[str, Any]


def _place_of(row: Any) -> tuple[str, str]:
    return row.get("vhost", ""), row.get("name", "")


class Listing(Generic[Row]):
    """An answer that is a list.

    Args:
        rows: all that the caller may see.
        show: makes the JSON of one row.
        place: the vhost and the name of a row. Rows are in this order unless the caller wants another one.
        value_in: gives what reads a column of a row, if that is possible without showing the whole row.
        prepare: finds out what `show` needs to know of some rows.
    """

    def __init__(
        self,
        rows: Iterable[Row],
        show: Callable[[Row], Shown] = lambda row: row,  # type: ignore[assignment, return-value]  # rows of JSON
        place: Callable[[Row], tuple[str, str]] = _place_of,
        value_in: Callable[[str], Callable[[Row], Any] | None] = lambda _column: None,
        prepare: Callable[[Sequence[Row]], Awaitable[None]] | None = None,
    ) -> None:
        self._rows = rows
        self._show = show
        self._place = place
        self._value_in = value_in
        self._prepare = prepare

    async def answer(self, query: Mapping[str, str]) -> Iterator[Shown] | dict[str, Any]:
        """What the caller wants of the list: all rows, a page with its counts, or for a file all rows that match."""
        is_file = _is_for_file(query)
        page = None if is_file else _read_page(query)
        rows = await map_cooperatively(lambda row: row, self._rows)
        self._rows = ()
        if is_file:
            rows = await self._filter(rows, query)
        answer = await (self._shown(rows, query) if page is None else self._page(rows, query, *page))
        await clear_cooperatively(rows)
        return answer

    async def _page(
        self, rows: list[Row], query: Mapping[str, str], number: int, size: int
    ) -> dict[str, Any]:
        found = await self._filter(rows, query)
        start = (number - 1) * size
        if start > len(found):
            text = f"Page out of range, page: {number} page size: {size}, len: {len(found)}"
            raise errors.ApiError(400, "page_out_of_range", text)
        return {
            "filtered_count": len(found),
            "item_count": min(size, len(found) - start),
            "items": await self._shown(found, query, slice(start, start + size)),
            "page": number,
            "page_count": -(-len(found) // size),
            "page_size": size,
            "total_count": len(rows),
        }

    async def _filter(self, rows: list[Row], query: Mapping[str, str]) -> list[Row]:
        """The rows whose name contains the wanted text, or matches it if it is a regular expression."""
        wanted, place = query.get("name", ""), self._place
        if not wanted:
            return rows
        if query.get("use_regex") == "true":
            try:
                # In a thread: to read a complex pattern takes up to 0.1 s.
                table = await asyncio.to_thread(read_pattern, wanted, is_caseless=True)
            except PreconditionFailed as error:
                raise errors.bad_request(error.text) from None
            return await filter_cooperatively(lambda row: table.matches(place(row)[1]), rows)
        text = wanted.lower()
        return await filter_cooperatively(lambda row: text in place(row)[1].lower(), rows)

    async def _shown(
        self, rows: list[Row], query: Mapping[str, str], wanted: slice = slice(None)
    ) -> Iterator[Shown]:
        """The wanted rows, in the order of the column `sort`."""
        is_reverse = query.get("sort_reverse") == "true"
        key = self._key(query.get("sort", ""), is_reverse=is_reverse)
        rows = await sorted_cooperatively(rows, key, wanted)
        if self._prepare is not None:
            await self._prepare(rows)
        show, columns = self._show, query.get("columns", "")
        return (columns_of(show(row), columns) for row in taken(rows))

    def _key(self, column: str, *, is_reverse: bool) -> Callable[[Row], Any]:
        """What puts rows in order. Rows with the same value stand by vhost and name, also with the largest first."""
        place, rank = self._place, _falling if is_reverse else _rising
        if column in ("", "vhost"):
            return (lambda row: tuple(map(rank, place(row)))) if is_reverse else place
        if column == "name":
            return lambda row: tuple(map(rank, place(row)[::-1]))
        value = self._value_in(column) or (lambda row: pick(self._show(row), column))
        return lambda row: (rank(value(row)), place(row))


class _Mirror(dict[int, int]):
    """Makes texts whose order is the other way round. It remembers the letters of most languages."""

    def __missing__(self, letter: int) -> int:
        mirrored = sys.maxunicode - letter
        if letter < 0x1000:
            self[letter] = mirrored
        return mirrored


_mirror = _Mirror()


def pick(item: Any, column: str) -> Any:
    """The value of a column such as "message_stats.publish"; None if there is none."""
    for name in column.split("."):
        if not isinstance(item, dict) or name not in item:
            return None
        item = item[name]
    return item


def _rising(value: Any) -> tuple[int, Any]:
    """Any two values can be compared: absent ones come first, then numbers, then texts."""
    if value is None:
        return 0, 0
    return (1, value) if isinstance(value, int | float) else (2, str(value))


def _falling(value: Any) -> tuple[int, Any]:
    """The same the other way round."""
    kind, value = _rising(value)
    # A text comes after the longer ones that begin with it.
    return -kind, value.translate(_mirror) + chr(sys.maxunicode) if kind == 2 else -value


def columns_of(item: Shown, columns: str) -> Shown:
    """Only these columns of an item, separated by commas; all if there are none."""
    if not columns:
        return item
    cut: Shown = {}
    for column in columns.split(","):
        value = pick(item, column)
        if value is None:
            continue
        *way, last = column.split(".")
        inner = cut
        for name in way:
            inner = inner.setdefault(name, {})
        inner[last] = value
    return cut


def _is_for_file(query: Mapping[str, str]) -> bool:
    """Whether the caller keeps the answer as a file. Tools that know only RabbitMQ never ask for a `format`."""
    wanted = query.get("format", "")
    if wanted not in ("", *FORMATS):
        raise errors.bad_request(f"format must be one of {', '.join(FORMATS)}")
    return wanted != ""


def _read_page(query: Mapping[str, str]) -> tuple[int, int] | None:
    """The number and the size of the wanted page; None: the whole list."""
    if "page" not in query:
        return None
    page, size = query["page"], query.get("page_size") or str(PAGE_SIZE_USUAL)
    if not (_NUMBER.fullmatch(page) and _NUMBER.fullmatch(size) and int(size) <= PAGE_SIZE_MAX):
        text = f"page must be 1 or more, and page_size between 1 and {PAGE_SIZE_MAX}"
        raise errors.ApiError(400, "invalid_pagination_parameters", text)
    return int(page), int(size)
