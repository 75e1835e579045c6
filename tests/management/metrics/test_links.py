"""The series of each link."""

import asyncio
from types import SimpleNamespace
from typing import Any, cast

from node.management.metrics import links
from node.management.metrics.exposition import flatten

ROW = {
    "vhost": "/", "type": "shovel", "parameter": "p", "name": 'a "b"', "state": "running",
    "forwarded": 3, "doubtful": 0, "dropped": 1, "lag": None, "stalled_s": 2,
}  # fmt: skip


def test_link_of_a_visible_vhost_has_a_series_for_each_known_number() -> None:
    manager = cast("Any", SimpleNamespace(rows=lambda: [ROW, ROW | {"vhost": "hidden"}]))

    async def scrape() -> str:
        return b"".join([part async for part in flatten(links.per_link_series(manager, {"/"}))]).decode()

    labels = r'vhost="/",type="shovel",parameter="p",link="a \"b\""'
    assert [line for line in asyncio.run(scrape()).splitlines() if not line.startswith("#")] == [
        f'warren_link_state{{{labels},state="running"}} 1',
        f"warren_link_forwarded_total{{{labels}}} 3",
        f"warren_link_doubtful_total{{{labels}}} 0",
        f"warren_link_dropped_total{{{labels}}} 1",
        f"warren_link_stalled_seconds{{{labels}}} 2",
    ]
