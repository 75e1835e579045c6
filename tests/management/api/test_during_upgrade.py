"""What the API says while some nodes of a cluster still run release 1.2."""

import pytest

from node.broker.version import Behaviour
from node.message.properties import BasicProperties
from tests.management.api.resources.topology.moves import add_user
from tests.management.api.simulated import apis_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, step, wait


@pytest.fixture
def cluster() -> SimCluster:
    cluster = SimCluster(1, 5, 2, is_upgraded=True, old_version=Behaviour.RELEASE_1_2)
    wait(cluster, 6_000)
    add_user(cluster, "guest", "administrator")
    return cluster


def test_policy_with_a_new_key_waits_for_the_upgrade(cluster: SimCluster) -> None:
    api, known = apis_of(cluster)[1], {"dedup-window": "30s"}
    assert api("PUT", "policies/%2F/p", {"pattern": "", "definition": known}).status == 201
    refused = api("PUT", "policies/%2F/p", {"pattern": "", "definition": known | {"dedup-by": "id"}})
    assert "newest release" in refused.json["reason"]
    assert api("GET", "policies/%2F/p").json["definition"] == known


def test_if_empty_keeps_a_delayed_message_that_the_shard_does_not_count(cluster: SimCluster) -> None:
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    client.amqp.publish(1, "", "q", b"later", BasicProperties(headers={"x-delay": 600_000}))
    step(cluster, client, 1_000)
    refused = apis_of(cluster)[1]("DELETE", "queues/%2F/q?if-empty=true")
    assert (refused.status, refused.json["reason"]) == (400, "queue 'q' in vhost '/' not empty")


def test_long_list_waits_for_the_upgrade_where_each_node_compiles_it(cluster: SimCluster) -> None:
    api = apis_of(cluster)[1]
    pattern = "^(.*order.*|.*payment.*|.*invoice.*|.*user.*|.*audit.*|.*email.*|.*sms.*|.*stock.*)$"
    body = {"exchange": "amq.topic", "configure": "", "write": "", "read": pattern}
    for path in ("permissions/%2F/guest", "topic-permissions/%2F/guest"):
        assert "newest release" in api("PUT", path, body).json["reason"]
    assert api("PUT", "policies/%2F/p", {"pattern": pattern, "definition": {"max-length": 5}}).status == 201
