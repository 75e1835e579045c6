"""Fairness and rates as pika sees them on three nodes. With `pytest -s`, the tests print their figures."""

import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import pairwise
from typing import Any

import pytest

from integration.harness import Cluster
from integration.limits.tenants import BURST_MS, Worker, channel_at, flood, of_tenant

KEY = "header:tenant"
PREFETCH = 10
FLOOD = 200_000

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection")


@pytest.fixture
def channel(cluster: Cluster) -> Iterator[Any]:
    with channel_at(cluster.nodes[1]) as opened:
        yield opened
        opened.queue_delete("jobs")


def longest_gap_ms(times: list[float]) -> int:
    return round(1000 * max(later - earlier for earlier, later in pairwise(times)))


@pytest.mark.parametrize("count", [5_000, pytest.param(FLOOD, marks=pytest.mark.long)])
def test_quiet_tenant_waits_for_one_prefetch(cluster: Cluster, channel: Any, count: int) -> None:
    channel.queue_declare("jobs", durable=True, arguments={"x-fair-by": KEY})
    flood(cluster.nodes[0], "jobs", [(of_tenant("busy"), count)])
    worker, waits = Worker(channel, "jobs", PREFETCH), []
    for _ in range(5):
        worker.work(100)
        flood(cluster.nodes[2], "jobs", [(of_tenant("quiet"), 1)])
        waits.append(worker.work_until("quiet"))
    print(f"behind {count} messages, with a prefetch of {PREFETCH}: after {waits} others")
    assert max(waits) <= PREFETCH


@pytest.mark.long
def test_busy_tenants_get_equal_shares(cluster: Cluster, channel: Any) -> None:
    """They publish one after the other, and every tenth has five times the backlog."""
    tenants = 1_000
    channel.queue_declare("jobs", durable=True, arguments={"x-fair-by": KEY})
    flood(cluster.nodes[0], "jobs", [(of_tenant(f"t{at}"), 70 if at % 10 else 350) for at in range(tenants)])
    with ExitStack() as stack:
        workers = [Worker(stack.enter_context(channel_at(node)), "jobs", 100) for node in cluster.nodes]
        for _ in range(20 * tenants):
            for worker in workers:
                worker.work()
    shares = Counter(tenant for worker in workers for tenant in worker.tenants).values()
    print(f"{len(shares)} tenants: {min(shares)} to {max(shares)} messages each")
    assert len(shares) == tenants
    assert max(shares) <= 1.05 * min(shares)


@pytest.mark.long
@pytest.mark.parametrize("argument", ["x-fair-by", "x-order-by"])
def test_key_is_set_during_a_flood(cluster: Cluster, channel: Any, argument: str) -> None:
    count = FLOOD
    channel.queue_declare("jobs", durable=True)
    flood(cluster.nodes[0], "jobs", [(of_tenant("busy"), count), (of_tenant("quiet"), 1)])
    worker = Worker(channel, "jobs", PREFETCH)
    worker.work(1_000)
    with ThreadPoolExecutor() as pool:
        more = pool.submit(flood, cluster.nodes[0], "jobs", [(of_tenant("busy"), count // 10)])
        change = pool.submit(cluster.nodes[2].change_queue, "jobs", {argument: KEY})
        others = worker.work_until("quiet")
        assert (more.result(), change.result()) == (None, None)
    times = worker.times[-others - 2 :]
    print(
        f"{argument}: after {others} others and {times[-1] - times[0]:.1f} s; gap {longest_gap_ms(times)} ms"
    )
    assert 2 * PREFETCH < others < count // 2


@pytest.mark.parametrize("count", [100, pytest.param(1_000, marks=pytest.mark.long)])
def test_rate_holds_through_a_kill_of_the_leader(cluster: Cluster, count: int) -> None:
    """A busy machine can only delay deliveries, so the bound counts from before the first."""
    per_s, queue = 100, f"paced{count}"
    with channel_at(cluster.nodes[0]) as channel:
        channel.queue_declare(queue, durable=True, arguments={"x-delivery-rate": f"{per_s}/s"})
    flood(cluster.nodes[0], queue, [(of_tenant("any"), 2 * count)])
    leader = cluster.wait_leader(cluster.group_of(queue))
    with channel_at(next(node for node in cluster.nodes if node is not leader)) as channel:
        began, worker = time.monotonic(), Worker(channel, queue, 0)
        worker.work(count)
        leader.kill()
        worker.work(count)
        assert channel.queue_delete(queue).method.message_count == 0
    cluster.restart(leader)
    times = worker.times
    rates = [
        round((len(part) - 1) / (part[-1] - part[0]), 1) for part in (times[50:count], times[count + 50 :])
    ]
    busiest = max(sum(start <= each < start + 1 for each in times) for start in times)
    print(
        f"before and after: {rates} a second; at most {busiest} in a second; gap {longest_gap_ms(times)} ms"
    )
    ahead_ms = [round(1000 * (number / per_s - (at - began))) for number, at in enumerate(times)]
    print(f"ahead of an even pace by {max(ahead_ms[:count])} ms, and then by {max(ahead_ms[count:])} ms")
    assert max(ahead_ms) <= BURST_MS
