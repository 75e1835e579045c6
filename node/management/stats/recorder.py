"""Records the cluster's history. Every node does, so it survives the loss of any one."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from itertools import groupby
from operator import itemgetter
from typing import Final

from node.core import NodeCore
from node.management.stats.cluster import ClusterStats
from node.management.stats.history import STEP_S, History, Row
from node.management.stats.local import HistoryRows, OwnTotals
from node.management.stats.queue_reader import Lengths, add_lengths, count_shards
from node.management.stats.sampler import sample_forever

FETCH_ATTEMPTS_MAX: Final = 30
"""Attempts of a new process to fetch its peers' history. It stops once all have responded."""


async def record(core: NodeCore, stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]) -> None:
    """Sample the cluster's totals, and each queue, exchange and vhost, until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sample_forever(core, stats.local))
        await _record_totals(stats, update_copied)


async def _record_totals(stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]) -> None:
    history = stats.local.history
    left = FETCH_ATTEMPTS_MAX
    shards: dict[int, Lengths] = {}
    while True:
        if left:
            left = left - 1 if await _fetch_history(stats, history) else 0
        totals = (await stats.queries.ask_all(OwnTotals())).rows
        # A shard that is out of reach still has its messages.
        shards |= (await count_shards(stats)).by_shard
        totals.append([0, 0, 0, *add_lengths(shards.values())[:2]])
        history.add(
            Row(round(time.time(), 1), tuple([round(sum(column), 2) for column in zip(*totals, strict=True)]))
        )
        await update_copied()  # the alarm about stuck moves goes by it
        await asyncio.sleep(STEP_S)


async def _fetch_history(stats: ClusterStats, history: History) -> bool:
    """Adopt the longest history of any node. Returns whether some node was unreachable."""
    reported = await stats.queries.ask_all(HistoryRows())
    by_node = groupby(reported.rows, itemgetter(0))
    histories = [[Row(at_s, tuple(values)) for _, at_s, values in rows] for _, rows in by_node]
    if histories:
        history.take_over(min(histories))
    return bool(reported.unreachable)
