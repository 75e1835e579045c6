"""Records a node's time series and the cluster's history. Every node does, so that survives the loss of any one."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from itertools import groupby
from operator import itemgetter
from typing import Final

from cluster.types import owner_of
from node.core import NodeCore
from node.management.stats.capacity import look_forever
from node.management.stats.cluster import ClusterStats
from node.management.stats.history import STEP_S, History, Row
from node.management.stats.local import HistoryRows, LocalStats, OwnTotals
from node.management.stats.queue_reader import Lengths, add_lengths, count_shards
from node.management.stats.time_series import PROCESS, SAMPLE_S, Key, Samples
from node.management.stats.totals import queues_in
from node.session.monitoring.counters import Traffic
from node.system.cooperative import map_cooperatively

FETCH_ATTEMPTS_MAX: Final = 30
"""Attempts of a new process to fetch its peers' history. It stops once all have responded."""


async def record(core: NodeCore, stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]) -> None:
    """Sample the cluster's totals, and each queue, exchange and vhost, until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sample_forever(core, stats.local))
        tasks.create_task(look_forever(core, stats.local.samples))
        await _record_totals(core, stats, update_copied)


async def _record_totals(
    core: NodeCore, stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]
) -> None:
    history = stats.local.history
    left = FETCH_ATTEMPTS_MAX
    shards: dict[int, Lengths] = {}
    counted_at: list[int] = []  # what each group had applied before the last complete count
    while True:
        if left:
            left = left - 1 if await _fetch_history(stats, history) else 0
        totals = (await stats.queries.ask_all(OwnTotals())).rows
        applied = [handle.applied for handle in core.host.handles.values()]
        if applied != counted_at or not core.host.rest.is_deep:
            counted = await count_shards(stats)
            shards |= counted.by_shard  # a shard that is out of reach still has its messages
            counted_at = [] if counted.unreachable else applied
            await update_copied()  # the alarm about stuck moves goes by it
        totals.append([0, 0, 0, *add_lengths(shards.values())[:2]])
        history.add(
            Row(round(time.time(), 1), tuple([round(sum(column), 2) for column in zip(*totals, strict=True)]))
        )
        await asyncio.sleep(STEP_S)


async def _fetch_history(stats: ClusterStats, history: History) -> bool:
    """Adopt the longest history of any node. Returns whether some node was unreachable."""
    reported = await stats.queries.ask_all(HistoryRows())
    by_node = groupby(reported.rows, itemgetter(0))
    histories = [[Row(at_s, tuple(values)) for _, at_s, values in rows] for _, rows in by_node]
    if histories:
        history.take_over(min(histories))
    return bool(reported.unreachable)


async def sample_forever(core: NodeCore, local: LocalStats) -> None:
    """Sample at each multiple of `SAMPLE_S`, so that the samples of all nodes can be added."""
    last_s = 0
    while True:
        await asyncio.sleep(SAMPLE_S - time.time() % SAMPLE_S)
        now_s = round(time.time() / SAMPLE_S) * SAMPLE_S
        if now_s != last_s:  # a sleep can end a moment early by the wall clock
            await sample(core, local, now_s)
        last_s = now_s


async def sample(core: NodeCore, local: LocalStats, now_s: int) -> None:
    """One sampling round; cooperative."""
    samples, counters = local.samples, core.frontend.counters
    samples.begin(now_s)
    with suppress(OSError):  # no descriptor is left to read /proc with; the node's series restarts
        process, churn = local.describe_process(), counters.churn.read(counters.churn)
        samples.record(("node", process["name"]), (*[process[name] for name in PROCESS], *churn))
    counters.collect()

    def note(counters: tuple[Key, Traffic]) -> None:
        samples.record(counters[0], Traffic.read(counters[1]))

    for kind, counted in (
        ("vhost", counters.vhosts),
        ("exchange", counters.exchanges),
        ("queue", counters.queues),
    ):
        await map_cooperatively(note, (((kind, name), traffic) for name, traffic in counted.copy().items()))
    before, local.sampled_groups = local.sampled_groups, list(core.queues)
    for gid in local.sampled_groups:
        await _sample_lengths(core, samples, gid, is_first=gid not in before)
    samples.end()


async def _sample_lengths(core: NodeCore, samples: Samples, gid: int, *, is_first: bool) -> None:
    totals = dict.fromkeys(core.metadata.vhosts.names(), (0, 0))
    kind = "exclusive queue" if owner_of(gid) else "replicated queue"

    def note(uid: int, ready: int, unacked: int, _consumers: int) -> None:
        samples.record((kind, uid), (ready, unacked), is_first=is_first)
        record = core.metadata.topology.queue_by_uid(uid) if ready or unacked else None
        if record is not None and not record.settings.is_stream:
            before = totals.get(record.vhost, (0, 0))
            totals[record.vhost] = (before[0] + ready, before[1] + unacked)

    def note_vhost(vhost: str) -> None:
        key = ("exclusive vhost", vhost) if owner_of(gid) else ("shard vhost", (gid, vhost))
        samples.record(key, totals[vhost], is_first=is_first)

    await map_cooperatively(lambda queue: note(queue[1], *queue[0].counts(queue[1])), queues_in(core, [gid]))
    await map_cooperatively(note_vhost, totals)
