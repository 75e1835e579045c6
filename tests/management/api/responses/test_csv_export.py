"""Lists as files: CSV for spreadsheets, and JSON."""

import asyncio
import csv
from collections.abc import AsyncIterator
from typing import Any

import pytest

from node.broker.metadata import changes
from node.management.api.responses.csv_export import stream_csv
from tests.management.api.client import ApiDriver


async def make_csv(rows: Any, columns: str) -> bytes:
    async def batches() -> AsyncIterator[Any]:
        yield iter(rows)

    return b"".join([line async for line in stream_csv(batches(), columns)])


def cells(rows: list[dict[str, Any]], columns: str = "") -> list[list[str]]:
    return list(csv.reader(asyncio.run(make_csv(rows, columns)).decode().splitlines(keepends=True)))


def test_columns_are_those_of_the_caller_or_all_that_the_rows_have() -> None:
    rows = [{"name": "a", "stats": {"rate": 1.5}}, {"name": "b", "tags": ["x", "y"], "durable": True}]
    assert cells(rows, "stats.rate,name") == [["stats.rate", "name"], ["1.5", "a"], ["", "b"]]
    assert cells(rows) == [
        ["name", "stats", "tags", "durable"],
        ["a", '{"rate":1.5}', "", ""],
        ["b", "", "x, y", "true"],
    ]


@pytest.mark.parametrize(
    ("name", "cell"),
    [
        ("=1+2", "'=1+2"),
        ("@SUM(A1)", "'@SUM(A1)"),
        ("+1", "'+1"),
        ("-1", "'-1"),
        (' "=1', " \"'=1"),
        ("\t=1", "\t'=1"),
        ("\uff1d1", "'\uff1d1"),
        ("a;=1", "a;'=1"),
        ("a\n=1", "a\n'=1"),
        ("a=1, b-2", "a=1, b-2"),
        ('two "cups", one;pot', 'two "cups", one;pot'),
    ],
)
def test_formula_injection_is_escaped(name: str, cell: str) -> None:
    """Also not for a spreadsheet that uses another separator. Other names are as they are."""
    assert cells([{name: name}]) == [[cell], [cell]]


def test_negative_number_stays_a_number() -> None:
    assert asyncio.run(make_csv([{"limit": -1}], "")) == b'"limit"\r\n-1\r\n'


@pytest.fixture(scope="module")
def api() -> ApiDriver:
    api_client = ApiDriver()
    for name in [f"jobs {number}" for number in range(600)] + ["=letters"]:
        api_client.core.submit(0, changes.add_vhost(0, name))
    api_client.alone.turn()
    return api_client


def test_export_has_all_matching_rows(api: ApiDriver) -> None:
    """A page would have 500 at most."""
    answer = api("GET", "vhosts?format=csv&name=JOBS&sort=name&sort_reverse=true&columns=name")
    assert answer.headers["Content-Type"] == "text/csv; charset=utf-8"
    lines = answer.body.decode().split("\r\n")
    assert (len(lines), *lines[:2]) == (602, '"name"', '"jobs 99"')
    assert api("GET", "vhosts?format=json&name=letters&columns=name").json == [{"name": "=letters"}]


def test_unknown_format_is_refused(api: ApiDriver) -> None:
    answer = api("GET", "vhosts?format=xls")
    assert (answer.status, answer.json["reason"]) == (400, "format must be one of csv, json")
