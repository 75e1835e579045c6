"""While a queue moves between shards, the API answers as it does before and after."""

import pytest

from node.broker.metadata import changes
from tests.management.api.simulated import SimulatedApi, apis_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.test_cluster import step
from tests.sim.scenarios.test_queue_moves import begin, is_at_rest, record_of, with_queue


def with_consumer(nodes: int) -> tuple[SimCluster, dict[int, SimulatedApi]]:
    cluster, client = with_queue(nodes)
    cluster.cores[1].submit(0, changes.add_user(0, "guest", b"", b"", ("administrator",)))
    cluster.cores[1].submit(0, changes.set_permissions(0, "guest", "/", ".*", ".*", ".*"))
    client.amqp.consume(1, "q", no_ack=True)
    client.amqp.publish(1, "", "q", b"one")
    step(cluster, client, 1000)
    return cluster, apis_of(cluster)


def listed(api: SimulatedApi) -> tuple[int, float, int]:
    (queue,) = api("GET", "queues").json
    return queue["consumers"], queue["consumer_capacity"], queue["books"]["received"]


@pytest.mark.parametrize("nodes", [3, pytest.param(5, marks=pytest.mark.long)])
def test_queue_keeps_its_consumers_and_its_books_in_each_step(nodes: int) -> None:
    cluster, apis = with_consumer(nodes)
    for _ in range(2):
        _, target = begin(cluster)
        while record_of(cluster).group != target or not is_at_rest(cluster):
            assert [listed(api) for api in apis.values()] == [(1, 1.0, 1)] * nodes
            cluster.world.run(until_ms=cluster.world.now_ms + 1)
