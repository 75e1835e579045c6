"""The cooperative sort equals `sorted`."""

import asyncio
from random import Random

import pytest

from node.management.api.responses.sorting import ROWS_PER_RUN, sorted_cooperatively
from tests.management.api.client import ApiDriver


@pytest.mark.parametrize("count", [0, 1, ROWS_PER_RUN, 5 * ROWS_PER_RUN + 1])
@pytest.mark.parametrize("kinds", [1, 50, 1_000_000])
@pytest.mark.parametrize("wanted", [slice(None), slice(100), slice(990, 1010), slice(5000, 6000)])
def test_order_is_that_of_sorted(count: int, kinds: int, wanted: slice) -> None:
    """It is stable, also for a window."""
    random = Random(count)
    rows = [(random.randrange(kinds), number) for number in range(count)]
    found = asyncio.run(sorted_cooperatively(rows, lambda row: row[0], wanted))
    assert found == sorted(rows, key=lambda row: row[0])[wanted]


COLUMNS = (
    "messages", "messages_ready", "messages_unacknowledged", "consumers", "leader", "message_stats.publish",
    "message_stats.deliver_get", "message_stats.publish_details.rate", "message_stats.nothing",
)  # fmt: skip


def test_queues_can_be_sorted_by_each_number() -> None:
    """Also by those that are read without showing the rows."""
    api = ApiDriver()
    for name, count in (("a", 2), ("b", 0), ("c", 3), ("d", 1)):
        api.alone.declare(name)
        for _ in range(count):
            body = {"properties": {}, "routing_key": name, "payload": "", "payload_encoding": "string"}
            api("POST", "exchanges/%2F/amq.default/publish", body)
    got = {"count": 1, "ackmode": "reject_requeue_true", "encoding": "auto"}
    api("POST", "queues/%2F/d/get", got)
    orders = {
        column: "".join(
            [
                row["name"]
                for row in api("GET", f"queues?page=1&sort={column}&sort_reverse=true").json["items"]
            ]
        )
        for column in COLUMNS
    }
    assert orders == dict.fromkeys(COLUMNS, "abcd") | {
        "messages": "cadb", "messages_ready": "cadb", "message_stats.publish": "cadb",
        "message_stats.deliver_get": "dabc", "message_stats.publish_details.rate": "cadb",
    }  # fmt: skip
