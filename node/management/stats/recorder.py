"""Records a node's time series and the cluster's history. Every node does, so that survives the loss of any one."""

import asyncio
import time
from collections.abc import Awaitable, Callable, Hashable, Iterator, Mapping
from contextlib import suppress
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from typing import Any, Final

from cluster.types import transient_owner_of
from node.management.stats.capacity import sample_capacity_forever
from node.management.stats.cluster import ClusterStats
from node.management.stats.history import STEP_S, History, Row
from node.management.stats.local import HistoryRows, LocalStats, OwnTotals
from node.management.stats.queue_reader import Lengths, add_lengths, read_shard_totals
from node.management.stats.time_series import PROCESS_COLUMNS, SAMPLE_S, Samples, Values
from node.session.monitoring.counters import Traffic
from node.system.cooperative import yield_if_due

BATCH_SERIES: Final = 50
"""Series recorded between two checks of the time slice."""
SAMPLING_TIME_SHARE: Final = 0.1
"""Of the time. A node that needs more, because it is busy and has many queues, leaves out samples."""
EXTRA_PAUSE_S_MAX: Final = 60
HISTORY_FETCHES_MAX: Final = 30
"""Attempts of a new process to fetch its peers' history. It stops once all have responded."""


async def record(stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]) -> None:
    """Sample the cluster's totals, and each queue, exchange and vhost, until cancelled."""
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(sample_forever(stats.local))
        tasks.create_task(sample_capacity_forever(stats.local.view, stats.local.samples))
        await _record_totals(stats, update_copied)


async def _record_totals(stats: ClusterStats, update_copied: Callable[[], Awaitable[None]]) -> None:
    view, history = stats.local.view, stats.local.history
    left, due_s = HISTORY_FETCHES_MAX, 0.0
    shards: dict[int, Lengths] = {}
    counted_at: list[int] = []  # what each group had applied before the last complete count
    while True:
        if left:
            left = left - 1 if await _fetch_history(stats, history) else 0
        totals = (await stats.queries.ask_all(OwnTotals())).rows
        applied = [handle.applied for handle in view.cluster.groups.values()]
        if (began_s := time.monotonic()) >= due_s and (
            applied != counted_at or not view.is_idle(deeply=True)
        ):
            counted = await read_shard_totals(stats)
            due_s = 0 if counted.unreachable else began_s + _extra_pause_s(began_s)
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


async def sample_forever(local: LocalStats) -> None:
    """Sample at each multiple of `SAMPLE_S`, so that the samples of all nodes can be added."""
    last_s = 0
    while True:
        await asyncio.sleep(SAMPLE_S - time.time() % SAMPLE_S)
        now_s = round(time.time() / SAMPLE_S) * SAMPLE_S
        if now_s != last_s:  # a sleep can end a moment early by the wall clock
            began_s = time.monotonic()
            await sample(local, now_s)
            await asyncio.sleep(_extra_pause_s(began_s))
        last_s = now_s


def _extra_pause_s(began_s: float) -> float:
    """Beyond the usual pause."""
    return min((time.monotonic() - began_s) / SAMPLING_TIME_SHARE, EXTRA_PAUSE_S_MAX) - SAMPLE_S


async def sample(local: LocalStats, now_s: int) -> None:
    """One sampling round; cooperative."""
    samples, counters = local.samples, local.view.clients.counters
    if not samples.begin(now_s):
        local.last_sampled_levels, local.sampled_traffic = {}, None
    with suppress(OSError):  # no descriptor is left to read /proc with; the node's series restarts
        process, churn = local.describe_process(), counters.churn.read(counters.churn)
        samples.record("node", [(process["name"], (*[process[name] for name in PROCESS_COLUMNS], *churn))])
    await _record_counters(samples, "vhost", counters.vhosts)
    await _record_counters(samples, "exchange", counters.exchanges)
    # Whatever a queue counts, its vhost counts too. Only a wide fanout reaches its queues later.
    published = sum(map(attrgetter("publish"), counters.queues.values()))
    traffic = (len(counters.queues), published, list(map(Traffic.read, counters.vhosts.values())))
    if traffic == local.sampled_traffic:
        samples.repeat("queue")
    else:
        await _record_counters(samples, "queue", counters.queues)
    local.sampled_traffic = traffic
    await _sample_lengths(local)
    samples.end()


async def _record_counters(samples: Samples, kind: str, counted: Mapping[Any, Traffic]) -> None:
    await _record(samples, kind, zip(list(counted), map(Traffic.read, list(counted.values())), strict=True))


async def _sample_lengths(local: LocalStats) -> None:
    samples, before, vhosts = local.samples, local.last_sampled_levels, local.view.metadata.vhosts.names()
    groups = local.last_sampled_levels = {
        gid: await local.levels.of(gid, machine) for gid, machine in list(local.view.queues.items())
    }
    if all(transient_owner_of(gid) or groups.get(gid) is before.get(gid) for gid in groups | before):
        samples.repeat("replicated queue")
        samples.repeat("shard vhost")
        groups = {gid: levels for gid, levels in groups.items() if transient_owner_of(gid)}
    for gid, levels in groups.items():
        is_first, is_exclusive = gid not in before, bool(transient_owner_of(gid))
        rows = zip(levels.uids, zip(levels.ready, levels.unacked, strict=True), strict=True)
        await _record(
            samples, "exclusive queue" if is_exclusive else "replicated queue", rows, is_first=is_first
        )
        totals = (
            (vhost if is_exclusive else (gid, vhost), tuple(levels.by_vhost.get(vhost, (0, 0))[:2]))
            for vhost in vhosts
        )
        await _record(
            samples, "exclusive vhost" if is_exclusive else "shard vhost", totals, is_first=is_first
        )


async def _record(
    samples: Samples, kind: str, rows: Iterator[tuple[Hashable, Values]], *, is_first: bool = False
) -> None:
    while batch := list(islice(rows, BATCH_SERIES)):
        samples.record(kind, batch, is_first=is_first)
        await yield_if_due()
