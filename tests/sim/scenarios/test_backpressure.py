"""A publisher at full speed gets back-pressure on whole nodes: its consumers stay busy, and the queue stays short."""

import pytest

from node.session.flow_control import consumer_lag
from tests.sim.cluster import SimCluster
from tests.sim.faults.scripted import set_delay
from tests.sim.scenarios.clusters import formed
from tests.sim.scenarios.steady_load import JOB_MS, MEASURED_MS, Publisher, Worker, connected
from tests.sim.steps import step
from tests.sweeps import sweep


@pytest.fixture(autouse=True)
def _scaled(monkeypatch: pytest.MonkeyPatch) -> None:
    """All rates here are lower than in the product, so that the tests are short."""
    monkeypatch.setattr(consumer_lag, "FAST_ACKS_PER_S", 100)
    monkeypatch.setattr(consumer_lag, "FREE_CONFIRMS_PER_S", 100)


def _working(
    publish_at: int, work_at: list[int], delay_ms: int
) -> tuple[SimCluster, Publisher, list[Worker]]:
    """A cluster in which a publisher and workers have been busy for some seconds."""
    cluster = formed()
    set_delay(cluster, delay_ms)
    connected(cluster, 1)  # node 1 leads the queue, because its client declares the queue first
    client, *others = [connected(cluster, node) for node in (publish_at, *work_at)]
    workers = [Worker(other) for other in others]
    publisher = Publisher(client)
    step(cluster, client, 6000)
    return cluster, publisher, workers


@pytest.mark.long
@pytest.mark.parametrize(
    ("publish_at", "work_at", "delay_ms"),
    sweep(
        [(1, [1], 2), (1, [2], 2), (2, [3], 2), (1, [1, 2, 3], 0)],
        sample=[(1, [1], 2), (2, [3], 2)],
    ),
)
def test_workers_stay_busy_while_the_publisher_waits_for_them(
    publish_at: int, work_at: list[int], delay_ms: int
) -> None:
    """It does not matter on which nodes the publisher and the workers are."""
    cluster, publisher, workers = _working(publish_at, work_at, delay_ms)
    before = sum(worker.count for worker in workers)
    cluster.world.run(until_ms=cluster.world.now_ms + MEASURED_MS)
    done = sum(worker.count for worker in workers)
    busy_ms, waiting_ms = [count * JOB_MS / len(workers) for count in (done - before, publisher.count - done)]
    assert busy_ms > 0.85 * MEASURED_MS
    assert waiting_ms < consumer_lag.TARGET_DELAY_MS_MAX


def test_node_becomes_a_lazy_follower_again_when_its_publisher_has_gone() -> None:
    cluster, publisher, _ = _working(2, [1], 2)
    machines = cluster.cores[2].queues.values()
    assert any(machine.serves() for machine in machines)
    publisher.client.drop()
    step(cluster, publisher.client, 2000)
    assert not any(machine.serves() for machine in machines)
