"""Arguments that release 1.0 has stored without effect get none by the upgrade, whichever group has it first."""

import pytest

from cluster.replication.group import Group
from cluster.types import METADATA_GROUP
from node.broker.metadata import changes
from node.broker.version import NEWEST, Behaviour
from tests.amqp_client import ChannelGone, Received
from tests.protocols.mqtt.session.fleet import Fleet
from tests.sim.cluster import SimCluster
from tests.sim.scenarios.dormant_arguments import change, restart
from tests.sim.scenarios.moving import arrive, begin
from tests.sim.steps import client_of, declare, record_of, step, wait

RATE = {"x-delivery-rate": "1/h"}


def delivered_of_three(cluster: SimCluster, name: str = "q") -> int:
    client = client_of(cluster, 1)
    client.amqp.consume(1, name, "c", no_ack=True)
    for _ in range(3):
        client.amqp.publish(1, "", name, b"job")
    step(cluster, client, 200)
    cluster.disconnect(client)
    return sum(isinstance(each, Received) for each in client.events)


@pytest.mark.parametrize("is_metadata_first", [True, False])
def test_stored_argument_is_dormant_until_it_is_switched_on(monkeypatch, is_metadata_first):
    with monkeypatch.context() as old:
        old.setattr("node.broker.metadata.records.without_dormant", lambda table: table)
        cluster = Fleet(1, shards=2, upgraded_from=Behaviour.RELEASE_1_0).cluster
        declare(cluster, client_of(cluster, 1), "q", RATE, durable=True)
        assert delivered_of_three(cluster) == 3
    with monkeypatch.context() as halfway:
        propose = Group.propose_version
        halfway.setattr(
            Group,
            "propose_version",
            lambda group, number: (
                (group.id == METADATA_GROUP) == is_metadata_first and propose(group, number)
            ),
        )
        restart(cluster)
        assert (cluster.cores[1].metadata.version == NEWEST) is is_metadata_first
    wait(cluster, 2_000)
    assert delivered_of_three(cluster) == 3
    client = client_of(cluster, 1)
    for arguments in (RATE, {}, {"x-delivery-rate": 5}, {"x-key-max-unacked": 1}):
        declare(cluster, client, "q", arguments, durable=True)
    declare(cluster, client, "late", RATE, durable=True)
    assert not any(isinstance(each, ChannelGone) for each in client.events)
    assert delivered_of_three(cluster, "late") == 1

    change(cluster, {"x-max-length": 100})
    arrive(cluster, begin(cluster)[1])
    restart(cluster)
    assert delivered_of_three(cluster) == 3
    change(cluster, RATE)
    assert delivered_of_three(cluster) == 1
    change(cluster, dict.fromkeys(RATE))
    assert delivered_of_three(cluster) == 5


def test_disconnected_timeout_of_an_old_policy_reaches_only_new_queues():
    cluster = Fleet(1, shards=1, upgraded_from=Behaviour.RELEASE_1_0).cluster
    policy = changes.set_policy(0, "/", "p", pattern="", definition={"consumer-disconnected-timeout": 9})
    cluster.cores[1].submit(METADATA_GROUP, policy)
    declare(cluster, client_of(cluster, 1), "old", {"x-consumer-disconnected-timeout": 5}, durable=True)
    restart(cluster)
    declare(cluster, client_of(cluster, 1), "new", {}, durable=True)
    assert [record_of(cluster, name).settings.disconnected_timeout_ms for name in ("old", "new")] == [0, 9]
