"""The cluster's history is downsampled with age, and survives the restart of a node."""

import asyncio
import json
import time
from typing import Any
from unittest.mock import AsyncMock

import pytest

from node.management.queries import Queries
from node.management.stats import recorder
from node.management.stats.cluster import ClusterStats
from node.management.stats.history import STEP_S, History, Row
from tests.management.api.client import ApiDriver

DAY_S = 24 * 3600


def test_older_rows_are_downsampled() -> None:
    """A week takes no more memory than a few hours at full resolution. Older rows are dropped."""
    history = History()
    for number in range(9 * DAY_S // STEP_S):
        history.add(Row(number * STEP_S, (float(number % 60), 1.0)))
    rows = history.rows()
    times = [row.at_s for row in rows]
    assert times == sorted(set(times))
    assert (times[1] - times[0], times[-1] - times[-2]) == (600, STEP_S)
    assert 6.9 * DAY_S < times[-1] - times[0] <= 7 * DAY_S
    assert rows[0].values == (29.5, 1.0)


def test_peer_history_precedes_local_history() -> None:
    history = History()
    history.take_over([Row(5.0, (1.0,)), Row(15.0, (2.0,)), Row(25.0, (3.0,))])
    assert [row.at_s for row in history.rows()] == [5, 15, 25]
    history.add(Row(20.0, (7.0,)))
    assert [row.values for row in history.rows()] == [(1,), (2,), (7,)]


def test_starting_node_adopts_the_longest_history(monkeypatch: pytest.MonkeyPatch) -> None:
    """One of the others does not answer yet, and is asked again."""
    asked: list[int] = []
    now_s = time.time()

    async def answer(node: int, question: bytes) -> list[bytes] | None:
        if b"totals" in question:
            return [b"[[1.5, 2, 3, 4, 5]]"] if node == 2 else None
        asked.append(node)
        rows: list[Any] = [["n2", now_s - 60, [0, 0, 0, 0, 0]], ["n2", now_s - 50, [1, 0, 0, 0, 0]]]
        if node == 3:
            rows = [["n3", now_s - DAY_S, [9, 0, 0, 0, 0]]]
        return None if node == 3 and asked.count(3) == 1 else [json.dumps(rows).encode()]

    async def run() -> ApiDriver:
        api = ApiDriver()
        api.alone.declare("jobs")
        stats = ClusterStats(api.here, Queries(1, {2: "n2", 3: "n3"}, answer))
        task = asyncio.create_task(recorder.record(stats, AsyncMock()))
        while [row.at_s for row in api.here.history.rows()][:1] != [now_s - DAY_S]:
            await asyncio.sleep(0)
        task.cancel()
        return api

    monkeypatch.setattr(recorder, "STEP_S", 0)
    api = asyncio.run(run())
    first, *_, last = api("GET", "history").json["rows"]
    assert first == [now_s - DAY_S, 9, 0, 0, 0, 0]
    assert last[1:] == [1.5, 2, 3, 4, 5]
    assert set(asked) == {2, 3}


def test_shards_are_counted_again_in_deep_rest_only_after_a_change(monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> list[int]:
        api, counts = ApiDriver(), []
        api.alone.wait(600)
        task = asyncio.create_task(recorder.record(api.node.stats, AsyncMock()))
        for name in ("first", "second"):
            for _ in range(200):
                await asyncio.sleep(0)
            counts.append(count.await_count)
            api.alone.declare(name)
            api.alone.wait(600)
        task.cancel()
        return counts

    count = AsyncMock(wraps=recorder.read_shard_totals)
    monkeypatch.setattr(recorder, "read_shard_totals", count)
    monkeypatch.setattr(recorder, "STEP_S", 0)
    assert asyncio.run(run()) == [1, 2]
