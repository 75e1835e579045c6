"""A worker with a small prefetch does not wait for its group, also if a round between the nodes takes long."""

import pytest

from node.session.delivery import stock
from tests.sim.cluster import SimCluster
from tests.sim.test_cluster import ready_cluster, step
from tests.sim.test_making_way import JOB_MS, Worker, connected

MEASURED_MS = 1000


def _delay(cluster: SimCluster, delay_ms: int) -> None:
    for rules in cluster.world.rules.values():
        rules.delay_ms = (delay_ms, delay_ms)


def _working(work_at: int, round_trip_ms: int) -> tuple[SimCluster, Worker]:
    """A cluster in which a worker has taken jobs from a long queue for some seconds. Node 1 leads the queue."""
    cluster = ready_cluster()
    publisher, client = connected(cluster, 1), connected(cluster, work_at)
    for _ in range(3000):
        publisher.amqp.publish(1, "", "q", b"")
    step(cluster, publisher)
    _delay(cluster, round_trip_ms // 2)
    worker = Worker(client)
    step(cluster, client, 3000)
    return cluster, worker


def _busy_ms(cluster: SimCluster, worker: Worker) -> int:
    before = worker.count
    cluster.world.run(until_ms=cluster.world.now_ms + MEASURED_MS)
    return (worker.count - before) * JOB_MS


@pytest.mark.parametrize(("work_at", "round_trip_ms"), [(1, 80), (2, 40)])
def test_worker_stays_busy_behind_a_slow_network(work_at: int, round_trip_ms: int) -> None:
    assert _busy_ms(*_working(work_at, round_trip_ms)) == MEASURED_MS


def test_stock_shrinks_when_the_network_is_fast_again() -> None:
    cluster, worker = _working(2, 40)
    (consumer,) = cluster.cores[2].frontend._shared.consumers.by_id.values()
    usual_count = stock.AHEAD_MS_MIN // JOB_MS + 2 * stock.SPARE
    assert consumer._ahead > usual_count
    _delay(cluster, 1)
    assert _busy_ms(cluster, worker) == MEASURED_MS
    assert consumer._ahead <= usual_count
