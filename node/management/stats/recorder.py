"""Writes the history of the cluster. Each node does, so it outlives any of them."""

import asyncio
import time
from itertools import groupby
from operator import itemgetter
from typing import Final

from node.core import NodeCore
from node.management.stats.cluster import ClusterStats
from node.management.stats.history import STEP_S, History, Row
from node.management.stats.sampler import sample_forever
from node.management.stats.totals import count, queues_in

ASKED_MAX: Final = 30
"""A new process asks the other nodes for their history at most so many times. It stops when all have answered."""


async def record(core: NodeCore, facts: ClusterStats) -> None:
    """Note again and again how much goes on in the cluster, and in each queue, exchange and vhost."""
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sample_forever(core, facts.local))
        await _record_totals(core, facts)


async def _record_totals(core: NodeCore, facts: ClusterStats) -> None:
    history = facts.local.history
    left = ASKED_MAX
    while True:
        if left:
            left = left - 1 if await _learn(facts, history) else 0
        told = (await facts.query({"about": "totals"})).rows
        # Every node has a copy of all shards. To ask their leaders would leave a gap when one of them dies.
        shards = await count(queues_in(core, core.shards))
        told.append([0, 0, 0, shards.ready, shards.unacked])
        history.add(
            Row(round(time.time(), 1), tuple([round(sum(column), 2) for column in zip(*told, strict=True)]))
        )
        await asyncio.sleep(STEP_S)


async def _learn(facts: ClusterStats, history: History) -> bool:
    """Take over what the node with the longest memory knows. Returns whether some node has not answered."""
    answer = await facts.query({"about": "history"})
    by_node = groupby(answer.rows, itemgetter(0))
    memories = [[Row(at_s, tuple(values)) for _, at_s, values in rows] for _, rows in by_node]
    if memories:
        history.take_over(min(memories))
    return bool(answer.silent)
