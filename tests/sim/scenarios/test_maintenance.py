"""A node in maintenance leaves its clients and leaderships to the others, and keeps its votes."""

import pytest

from cluster.membership import leader_balancer
from node.control.drain import MAINTENANCE_CLOSE_REASON
from tests.management.simulated_status import status_of
from tests.node.parts import health_of
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.clusters import formed
from tests.sim.steps import client_of, close_reason, declare, leaders, publish, step, until, wait


def set_maintenance(cluster: SimCluster, node: int, *, is_on: bool) -> None:
    cluster.world.wake(cluster.world.nodes[node])
    health_of(cluster.cores[node]).set_maintenance(is_on=is_on)


def test_clients_and_leaderships_go_and_return_only_after_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(leader_balancer, "TRANSFER_BACKOFF_MS", 2_000)
    cluster = formed()
    client = client_of(cluster, 1)
    set_maintenance(cluster, 1, is_on=True)
    step(cluster, client, 3_000)
    assert close_reason(client) == [(320, f"CONNECTION_FORCED - {MAINTENANCE_CLOSE_REASON}")]
    assert "is in maintenance" in (status_of(cluster, 1, {}).unready_reason() or "")
    for _ in range((leader_balancer.TRANSFER_BACKOFF_MS + leader_balancer.PEER_STABLE_MS) // 100):
        assert leaders(cluster) <= {2, 3}
        wait(cluster, 100)
    set_maintenance(cluster, 1, is_on=False)
    until(cluster, lambda: leaders(cluster) == {1, 2, 3})
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q") == [True]


def test_node_in_maintenance_still_makes_a_majority() -> None:
    cluster = formed()
    set_maintenance(cluster, 1, is_on=True)
    wait(cluster, 3_000)
    cluster.crash(2)
    wait(cluster, 6_000)
    client = client_of(cluster, 3)
    declare(cluster, client, "q", durable=True)
    assert publish(cluster, client, "q") == [True]
    assert 1 not in leaders(cluster)
