"""A worker with a small prefetch stays busy, even if the network between the nodes is slow."""

import pytest

from node.session.delivery import read_ahead
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import set_delay
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import JOB_MS, Worker, connected
from tests.sim.steps import step

MEASURED_MS = 1000


def _working(work_at: int, round_trip_ms: int) -> tuple[SimCluster, Worker]:
    """Fill a queue that node 1 leads. Then let a worker on the node `work_at` take jobs for three seconds."""
    cluster = formed()
    publisher, client = connected(cluster, 1), connected(cluster, work_at)
    for _ in range(3000):
        publisher.amqp.publish(1, "", "q", b"")
    step(cluster, publisher)
    set_delay(cluster, round_trip_ms // 2)
    worker = Worker(client)
    step(cluster, client, 3000)
    return cluster, worker


def _busy_ms(cluster: SimCluster, worker: Worker) -> int:
    before = worker.count
    cluster.world.run(until_ms=cluster.world.now_ms + MEASURED_MS)
    return (worker.count - before) * JOB_MS


@pytest.mark.parametrize(("work_at", "round_trip_ms"), [pytest.param(1, 80, marks=pytest.mark.long), (2, 40)])
def test_worker_stays_busy_behind_a_slow_network(work_at: int, round_trip_ms: int) -> None:
    assert _busy_ms(*_working(work_at, round_trip_ms)) == MEASURED_MS


def test_read_ahead_is_used_up_before_it_is_stale_after_a_long_round_trip() -> None:
    """A round can take many seconds, for example while the group has no leader."""
    count = read_ahead.AckRate(0).target_depth(500, 500 * JOB_MS, round_ms=10_000)
    assert read_ahead.READ_AHEAD_MS_MAX <= count * JOB_MS < read_ahead.AGE_MS_MAX


def test_read_ahead_shrinks_when_the_network_is_fast_again() -> None:
    cluster, worker = _working(2, 40)
    (consumer,) = cluster.cores[2].frontend._context.consumers.by_id.values()
    usual_count = read_ahead.READ_AHEAD_MS_MIN // JOB_MS + 2 * read_ahead.EXTRA_COUNT
    assert consumer.limits.depth > usual_count
    set_delay(cluster, 1)
    assert _busy_ms(cluster, worker) == MEASURED_MS
    assert consumer.limits.depth <= usual_count
