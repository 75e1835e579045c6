"""The rule for nacks and both counts of a message outlast whatever happens to its queue."""

import pytest

from node.broker.version import NEWEST, Behaviour
from node.protocols.amqp091.wire.methods import BasicRecover
from tests.amqp_client import Received
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim import backups
from tests.sim.cluster import SimCluster
from tests.sim.features.base import properties_of
from tests.sim.scenarios.dormant_arguments import change, restart
from tests.sim.scenarios.moving import arrive, begin
from tests.sim.steps import client_of, declare, step, wait

RETURNED = {"x-delivery-limit": 9, "x-delayed-retry-type": "returned", "x-delayed-retry-min": 20}


def fill(cluster: SimCluster, arguments: dict) -> None:
    client = client_of(cluster, 1)
    declare(cluster, client, "q", arguments, durable=True)
    client.amqp.publish(1, "", "q", b"job")
    step(cluster, client, 200)


def counts_before(cluster: SimCluster, answer: str) -> tuple[int, int]:
    """Get the message, and give it back. Returns its x-acquired-count and x-delivery-count."""
    client = client_of(cluster, 1)
    client.amqp.get(1, "q")
    step(cluster, client, 200)
    (received,) = [each for each in client.events if isinstance(each, Received)]
    if answer == "recover":
        client.amqp.send(1, BasicRecover(requeue=True))
    else:
        getattr(client.amqp, answer)(1, 1)
    step(cluster, client, 200)
    cluster.disconnect(client)
    headers = properties_of(received).headers or {}
    return headers.get("x-acquired-count", 0), headers.get("x-delivery-count", 0)


@pytest.mark.parametrize("keys", [{}, {"x-order-by": "routing-key"}, {"x-fair-by": "routing-key"}], ids=str)
def test_counts_survive_a_restart_a_move_and_a_restore(keys):
    cluster = Fleet(1, shards=2).cluster
    fill(cluster, RETURNED | keys)
    assert [counts_before(cluster, each) for each in ("nack", "reject")] == [(0, 0), (1, 0)]
    restart(cluster)
    assert counts_before(cluster, "recover") == (2, 1)
    arrive(cluster, begin(cluster)[1])
    assert counts_before(cluster, "nack") == (3, 1)
    restored = backups.RestoredCluster(backups.finish(cluster, 1, backups.begin(cluster, 1)))
    wait(restored, 2_000)
    assert [counts_before(restored, "nack") for _ in range(2)] == [(4, 1), (5, 1)]


def test_queue_of_release_1_0_counts_nacks_until_it_is_changed():
    cluster = Fleet(1, shards=2, upgraded_from=Behaviour.RELEASE_1_0).cluster
    fill(cluster, RETURNED)
    counts_before(cluster, "nack")
    restart(cluster)
    assert cluster.cores[1].metadata.version == NEWEST
    assert [counts_before(cluster, "nack") for _ in range(2)] == [(0, 1), (0, 2)]
    change(cluster, {"x-unlimited-returns": True})
    assert [counts_before(cluster, "nack") for _ in range(2)] == [(3, 3), (4, 3)]
