"""What the API says while some nodes of a cluster still run release 1.1."""

import pytest

from node.broker.version import Behaviour
from node.management.api.resources.messages.key_sample import SampleKeys
from node.message.properties import BasicProperties
from tests.management.api.resources.topology.moves import add_user
from tests.management.api.simulated import apis_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import client_of, declare, record_of, step, wait


@pytest.fixture
def cluster() -> SimCluster:
    cluster = SimCluster(1, 5, 2, is_upgraded=True, old_version=Behaviour.RELEASE_1_1)
    wait(cluster, 6_000)
    add_user(cluster, "guest", "administrator")
    return cluster


def test_publish_rate_with_a_period_waits_for_the_upgrade(cluster: SimCluster) -> None:
    """A node of release 1.1 would fail to compare the text with a number, at each login."""
    api, path = apis_of(cluster)[1], "vhost-limits/%2F/max-publish-rate"
    assert api("PUT", path, {"value": "600/min"}).status == 204
    assert "newest release" in api("PUT", path, {"value": "100/min"}).json["reason"]
    assert api("GET", "vhost-limits").json[0]["value"] == {"max-publish-rate": 10}


def test_sample_says_that_the_replicas_are_too_old(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    declare(cluster, client_of(cluster, 1), "q", durable=True)
    shard, apis = record_of(cluster, "q").group, apis_of(cluster)
    far = next(api for api in apis.values() if shard not in api.core.shards)
    monkeypatch.setattr(SampleKeys, "about", "unknown to the others")
    response = far("GET", "queues/%2F/q/keys/sample?by=type")
    assert (response.status, "release 1.1 takes no samples" in response.json["reason"]) == (503, True)


def test_if_empty_keeps_a_delayed_message_that_the_shard_does_not_count(cluster: SimCluster) -> None:
    client = client_of(cluster, 1)
    declare(cluster, client, "q", durable=True)
    client.amqp.publish(1, "", "q", b"later", BasicProperties(headers={"x-delay": 600_000}))
    step(cluster, client, 1_000)
    refused = apis_of(cluster)[1]("DELETE", "queues/%2F/q?if-empty=true")
    assert (refused.status, refused.json["reason"]) == (400, "queue 'q' in vhost '/' not empty")
