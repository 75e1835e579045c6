"""Pages, order, filter and columns of lists."""

import asyncio
import json
from typing import Any
from urllib.parse import parse_qsl

import pytest

from node.management.api.errors import ApiError
from node.management.api.responses.json_writer import encode_json
from node.management.api.responses.pagination import Listing

ROWS = [
    {"vhost": "/", "name": f"Jobs{number}", "messages": number, "stats": {"publish": -number}, "kind": kind}
    for number, kind in ((3, "a"), (1, "b"), (2, None))
] + [{"vhost": "a", "name": "other", "messages": 9, "kind": "ab"}]


def answer(query: str) -> Any:
    async def ask() -> bytes:
        return await encode_json(await Listing(ROWS).answer(dict(parse_qsl(query, keep_blank_values=True))))

    return json.loads(asyncio.run(ask()))


def names(query: str) -> list[str]:
    got = answer(query)
    return [row["name"] for row in (got["items"] if isinstance(got, dict) else got)]


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("", "Jobs1 Jobs2 Jobs3 other"),
        ("sort=messages&sort_reverse=true", "other Jobs3 Jobs2 Jobs1"),
        ("sort=stats.publish", "other Jobs3 Jobs2 Jobs1"),
        ("sort=name&sort_reverse=true", "other Jobs3 Jobs2 Jobs1"),
        ("sort_reverse=true", "other Jobs3 Jobs2 Jobs1"),
        ("sort=vhost&sort_reverse=true", "other Jobs3 Jobs2 Jobs1"),
        ("sort=kind", "Jobs2 Jobs3 other Jobs1"),
        ("sort=kind&sort_reverse=true", "Jobs1 other Jobs3 Jobs2"),
        ("name=jobs", "Jobs1 Jobs2 Jobs3 other"),
        ("page=1&name=jobs", "Jobs1 Jobs2 Jobs3"),
        ("page=1&name=s[12]$&use_regex=true", "Jobs1 Jobs2"),
        ("page=2&page_size=3", "other"),
        ("page=1&page_size=2&sort=messages&sort_reverse=true", "other Jobs3"),
        ("page=1&name=none", ""),
    ],
)
def test_list_is_sorted_filtered_and_paginated(query: str, expected: str) -> None:
    """Without `page`, `name` is ignored, as in RabbitMQ."""
    assert names(query) == expected.split()


def test_page_comes_with_its_counts() -> None:
    page = answer("page=1&page_size=2&name=jobs&columns=name,stats.publish")
    assert page == {
        "filtered_count": 3,
        "item_count": 2,
        "items": [
            {"name": "Jobs1", "stats": {"publish": -1}},
            {"name": "Jobs2", "stats": {"publish": -2}},
        ],
        "page": 1,
        "page_count": 2,
        "page_size": 2,
        "total_count": 4,
    }


@pytest.mark.parametrize(
    ("query", "error"),
    [
        ("page=9&page_size=500", "page_out_of_range"),
        ("page=0", "invalid_pagination_parameters"),
        ("page=x", "invalid_pagination_parameters"),
        ("page=1&page_size=501", "invalid_pagination_parameters"),
        ("page=1&page_size=" + 5000 * "9", "invalid_pagination_parameters"),
        ("page=1&use_regex=true&name=(", "bad_request"),
        ("page=1&use_regex=true&name=(a)\\1", "bad_request"),
    ],
)
def test_invalid_page_is_rejected(query: str, error: str) -> None:
    """A pattern that could take for ever is refused, too."""
    with pytest.raises(ApiError) as refused:
        answer(query)
    assert (refused.value.status, refused.value.error) == (400, error)
