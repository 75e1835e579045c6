"""The lists of the management page are there at once, however long they are.

What counts is the lines of Python that an answer takes. So it does not matter how fast the
machine is. The browser always gets the same number of rows.
"""

import pytest

from node.broker.metadata import changes
from tests.counting import counted
from tests.management.api.client import ApiDriver

ROWS = 2_000
CONNECTIONS = 1_000
"""Each of them takes much longer to make than a queue."""
PAGE_SIZE = 50
"""As in page/src/api/lists.ts."""
LIST_LINES_MAX = 50 * ROWS
SEARCH_LINES_MAX = 20 * ROWS
CONNECTIONS_LINES_MAX = 200 * CONNECTIONS


@pytest.fixture(scope="module")
def large() -> ApiDriver:
    """A node with long lists."""
    api = ApiDriver()
    api.alone.declare(*[f"orders.{number}" for number in range(ROWS)])
    for number in range(ROWS):
        exchange = changes.declare_exchange(
            0, "/", f"news.{number}", "fanout", durable=True, auto_delete=False, internal=False, arguments={}
        )
        api.core.submit(0, exchange)
    for _ in range(CONNECTIONS):
        api.alone.connect().login()
    return api


@pytest.mark.parametrize(
    ("question", "found", "lines_max"),
    [
        ("queues?", ROWS, LIST_LINES_MAX),
        ("queues?sort=messages&sort_reverse=true", ROWS, LIST_LINES_MAX),
        ("queues?name=orders.7", 111, SEARCH_LINES_MAX),
        ("exchanges?name=news", ROWS, LIST_LINES_MAX),
        ("exchanges?name=news.7", 111, SEARCH_LINES_MAX),
        ("connections?", CONNECTIONS, CONNECTIONS_LINES_MAX),
        ("connections?name=client 77", 11, CONNECTIONS_LINES_MAX),
    ],
)
def test_page_of_a_long_list_is_cheap(large: ApiDriver, question: str, found: int, lines_max: int) -> None:
    """Only the rows of the page are rendered, and a search reads little more than the names."""
    with counted() as work:
        page = large("GET", f"{question.replace(' ', '%20')}&page=1&page_size={PAGE_SIZE}").json
    assert (page["filtered_count"], len(page["items"])) == (found, min(found, PAGE_SIZE))
    assert work.lines < lines_max
