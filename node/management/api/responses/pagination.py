"""Pagination, sorting, filtering and column selection for all lists.

A node may have 100,000 bindings and shares its event loop with clients. So only the returned rows are rendered, and
all per-row work is cooperative (`node/system/cooperative.py`).
"""

import asyncio
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import Any

from node.broker.metadata.accounts.permissions import automaton_of
from node.errors import PreconditionFailed
from node.management.api import errors
from node.management.api.responses.json_writer import EncodedRow
from node.management.api.responses.sorting import sorted_cooperatively
from node.management.name_search import matches_search
from node.system.cooperative import (
    clear_cooperatively,
    drain,
    filter_cooperatively,
    list_cooperatively,
)

PAGE_SIZE_DEFAULT = 100
PAGE_SIZE_MAX = 500
LOADED_ROWS_MAX = 2000
"""Rows of a whole list whose details are in memory at once."""
FORMATS = ("csv", "json")

_NUMBER = re.compile("[1-9][0-9]{0,8}")
JsonRow = dict[str, Any]


def _vhost_and_name(row: Any) -> tuple[str, str]:
    return row.get("vhost", ""), row.get("name", "")


class Listing[Row]:
    """A list result.

    Args:
        rows: all that the caller may see.
        show: renders one row as JSON.
        identify: the vhost and name of a row, which are the default order.
        value_in: returns a getter for a column, if it can be read without rendering the row.
        prepare: fetches what `show` needs for the selected rows.
        load: the same for one batch of them, in place of the batch before.
        encode: a quicker way to the JSON of a row, with the requested columns.
        prepare_sort: fetches what sorting these rows by a column needs.
        names: the texts of a row in which `search` looks, beside its vhost and name.
        select: a filter of the resource's own. Unlike that by name, it also applies without a page.
        omitted: how many further rows there are that match the filter, and that do not; see `rows_needed`.
    """

    def __init__(
        self,
        rows: Iterable[Row],
        show: Callable[[Row], JsonRow] = lambda row: row,  # type: ignore[assignment, return-value]  # rows of JSON
        identify: Callable[[Row], tuple[str, str]] = _vhost_and_name,
        value_in: Callable[[str], Callable[[Row], Any] | None] = lambda _column: None,
        prepare: Callable[[Sequence[Row]], Awaitable[None]] | None = None,
        *,
        load: Callable[[Sequence[Row]], Awaitable[None]] | None = None,
        encode: Callable[[Row], EncodedRow] | None = None,
        prepare_sort: Callable[[Sequence[Row], str], Awaitable[None]] | None = None,
        names: Callable[[Row], Iterable[str | None]] = lambda _row: (),
        select: Callable[[list[Row]], Awaitable[list[Row]]] | None = None,
        omitted: tuple[int, int] = (0, 0),
    ) -> None:
        self._rows = rows
        self._load_batch_details = load
        self._encode = encode
        self._search_texts = names
        self._custom_filter = select
        self._omitted_counts = omitted
        self._show = show
        self._identify = identify
        self._column_getter = value_in
        self._prefetch_details = prepare
        self._prepare_sort = prepare_sort

    def has_many_rows(self) -> bool:
        """Whether they exceed a page. Sorting and rendering them then takes memory that no claim counts."""
        rows = iter(self._rows)
        first = list(islice(rows, PAGE_SIZE_MAX + 1))
        self._rows = chain(first, rows)
        return len(first) > PAGE_SIZE_MAX

    async def answer(self, query: Mapping[str, str]) -> Iterator[JsonRow | EncodedRow] | dict[str, Any]:
        """All rows, one page with its counts, or for an export all rows that match the filter."""
        page = None if _is_export(query) else _parse_page_params(query)
        if page is None:
            return await self._render_rows(await self._all_rows(query), query)
        rows = await self._take_rows()
        answer = await self._page(rows, query, *page)
        await clear_cooperatively(rows)
        return answer

    async def batches(self, query: Mapping[str, str]) -> AsyncIterator[Iterator[JsonRow | EncodedRow]]:
        """Like `answer` if the query `is_unpaginated`. Each batch must be consumed before the next is taken."""
        rows = await self._all_rows(query)
        while batch := rows[:LOADED_ROWS_MAX]:
            del rows[:LOADED_ROWS_MAX]
            yield await self._render_rows(batch, query)

    async def _take_rows(self) -> list[Row]:
        rows, self._rows = self._rows, ()
        return await list_cooperatively(rows)

    async def _all_rows(self, query: Mapping[str, str]) -> list[Row]:
        rows = await self._take_rows()
        ordered = await self._sort_rows(await self._filter(rows, query if _is_export(query) else {}), query)
        await clear_cooperatively(rows)
        return ordered

    async def _page(
        self, rows: list[Row], query: Mapping[str, str], number: int, size: int
    ) -> dict[str, Any]:
        matching = await self._filter(rows, query)
        start = (number - 1) * size
        count = len(matching) + self._omitted_counts[0]
        if start > count:
            text = f"Page out of range, page: {number} page size: {size}, len: {count}"
            raise errors.ApiError(400, "page_out_of_range", text)
        return {
            "filtered_count": count,
            "item_count": min(size, count - start),
            "items": await self._render_rows(
                await self._sort_rows(matching, query, slice(start, start + size)), query
            ),
            "page": number,
            "page_count": -(-count // size),
            "page_size": size,
            "total_count": len(rows) + sum(self._omitted_counts),
        }

    async def _filter(self, rows: list[Row], query: Mapping[str, str]) -> list[Row]:
        rows = await self._filter_by_name(rows, query)
        if text := search_text(query):
            rows = await filter_cooperatively(
                lambda row: matches_search(text, *self._identify(row), *self._search_texts(row)), rows
            )
        return rows if self._custom_filter is None else await self._custom_filter(rows)

    async def _filter_by_name(self, rows: list[Row], query: Mapping[str, str]) -> list[Row]:
        """The rows whose name contains `name`, or matches it with `use_regex`."""
        name, identify = query.get("name", ""), self._identify
        if not name:
            return rows
        if query.get("use_regex") == "true":
            try:
                # In a thread: compiling a complex pattern takes up to 0.1 s.
                automaton = await asyncio.to_thread(automaton_of, name, is_caseless=True)
            except PreconditionFailed as error:
                raise errors.bad_request(error.text) from None
            return await filter_cooperatively(lambda row: automaton.matches(identify(row)[1]), rows)
        text = name.lower()
        return await filter_cooperatively(lambda row: text in identify(row)[1].lower(), rows)

    async def _sort_rows(
        self, rows: list[Row], query: Mapping[str, str], window: slice = slice(None)
    ) -> list[Row]:
        """Sort by the column `sort`, and prepare the rows in `window`."""
        is_reverse = query.get("sort_reverse") == "true"
        if self._prepare_sort is not None:
            await self._prepare_sort(rows, query.get("sort", ""))
        key = self._sort_key(query.get("sort", ""), is_reverse=is_reverse)
        rows = await sorted_cooperatively(rows, key, window)
        if self._prefetch_details is not None:
            await self._prefetch_details(rows)
        return rows

    async def _render_rows(self, rows: list[Row], query: Mapping[str, str]) -> Iterator[JsonRow | EncodedRow]:
        if self._load_batch_details is not None:
            await self._load_batch_details(rows)
        if self._encode is not None and query.get("format") != "csv":
            return map(self._encode, drain(rows))
        show, columns = self._show, query.get("columns", "")
        return (select_columns(show(row), columns) for row in drain(rows))

    def _sort_key(self, column: str, *, is_reverse: bool) -> Callable[[Row], Any]:
        """The sort key. Ties are ordered by ascending vhost and name, also in a descending sort."""
        identify, rank = self._identify, _descending_key if is_reverse else _ascending_key
        if column in ("", "vhost"):
            return (lambda row: tuple(map(rank, identify(row)))) if is_reverse else identify
        if column == "name" and not is_reverse:
            return lambda row: identify(row)[::-1]
        if column == "name":
            return lambda row: tuple(map(rank, identify(row)[::-1]))
        value = self._column_getter(column) or (lambda row: column_value(self._show(row), column))
        return lambda row: (rank(value(row)), identify(row))


class _ReverseOrderTable(dict[int, int]):
    """A `str.translate` table that reverses the sort order of strings. It caches the common code points."""

    def __missing__(self, code_point: int) -> int:
        mirrored = sys.maxunicode - code_point
        if code_point < 0x1000:
            self[code_point] = mirrored
        return mirrored


_reverse_order_table = _ReverseOrderTable()


def searchable_columns(*columns: str) -> Callable[[JsonRow], list[str | None]]:
    """The `names` of a listing whose rows are JSON."""
    return lambda row: [column_value(row, column) for column in columns]


def search_text(query: Mapping[str, str]) -> str:
    """A name that was pasted often has spaces around it."""
    return query.get("search", "").strip()


def column_value(item: Any, column: str) -> Any:
    """The value of a column such as "message_stats.publish"; None if there is none."""
    for name in column.split("."):
        if not isinstance(item, dict) or name not in item:
            return None
        item = item[name]
    return item


def _ascending_key(value: Any) -> tuple[int, Any]:
    """A total order over JSON values: missing ones first, then numbers, then strings."""
    if value is None:
        return 0, 0
    return (1, value) if isinstance(value, (int, float)) else (2, str(value))


def _descending_key(value: Any) -> tuple[int, Any]:
    """The reverse of `_ascending_key`."""
    kind, value = _ascending_key(value)
    # A text comes after the longer ones that begin with it.
    return -kind, value.translate(_reverse_order_table) + chr(sys.maxunicode) if kind == 2 else -value


def select_columns(item: JsonRow, columns: str) -> JsonRow:
    """Only these columns of an item, separated by commas; all if there are none."""
    if not columns:
        return item
    selected: JsonRow = {}
    for column in columns.split(","):
        if "." not in column:
            if (value := item.get(column)) is not None:
                selected[column] = value
            continue
        value = column_value(item, column)
        if value is None:
            continue
        *parents, last = column.split(".")
        inner = selected
        for name in parents:
            inner = inner.setdefault(name, {})
        inner[last] = value
    return selected


def rows_needed(query: Mapping[str, str]) -> int | None:
    """How many of the first rows that match `name` or `search` a page in the default order needs. None: all rows."""
    if query.get("name") and search_text(query):
        return None
    is_plain = not query.get("sort") and "true" not in (query.get("sort_reverse"), query.get("use_regex"))
    page = _parse_page_params(query) if is_plain and not _is_export(query) else None
    return None if page is None else page[0] * page[1]


def fields_needed(query: Mapping[str, str]) -> frozenset[str] | None:
    """The fields of a row that `columns` and `sort` name. None: all."""
    if not query.get("columns"):
        return None
    return frozenset(
        [each.partition(".")[0] for each in (*query["columns"].split(","), query.get("sort", "")) if each]
    )


def is_unpaginated(query: Mapping[str, str]) -> bool:
    """Whether it asks for no page. Raises 400."""
    return _is_export(query) or _parse_page_params(query) is None


def _is_export(query: Mapping[str, str]) -> bool:
    """Whether the caller wants an export. Tools written for RabbitMQ never send `format`."""
    requested = query.get("format", "")
    if requested not in ("", *FORMATS):
        raise errors.bad_request(f"format must be one of {', '.join(FORMATS)}")
    return requested != ""


def _parse_page_params(query: Mapping[str, str]) -> tuple[int, int] | None:
    """The requested page number and size; None: no pagination."""
    if "page" not in query:
        return None
    page, size = query["page"], query.get("page_size") or str(PAGE_SIZE_DEFAULT)
    if not (_NUMBER.fullmatch(page) and _NUMBER.fullmatch(size) and int(size) <= PAGE_SIZE_MAX):
        text = f"page must be 1 or more, and page_size between 1 and {PAGE_SIZE_MAX}"
        raise errors.ApiError(400, "invalid_pagination_parameters", text)
    return int(page), int(size)
