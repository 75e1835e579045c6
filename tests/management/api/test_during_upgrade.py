"""What the API says while some nodes of a cluster still run the last release."""

import pytest

from tests.compatibility.new_arguments import pretend_is_new
from tests.management.api.resources.topology.moves import add_user
from tests.management.api.simulated import apis_of
from tests.sim.cluster import SimCluster
from tests.sim.steps import wait


@pytest.fixture
def cluster() -> SimCluster:
    cluster = SimCluster(1, 5, 2, is_upgraded=True)
    wait(cluster, 6_000)
    add_user(cluster, "guest", "administrator")
    return cluster


def test_policy_with_a_new_key_waits_for_the_upgrade(cluster: SimCluster, monkeypatch) -> None:
    pretend_is_new(monkeypatch, "x-dedup-by")
    api, known = apis_of(cluster)[1], {"dedup-window": "30s"}
    assert api("PUT", "policies/%2F/p", {"pattern": "", "definition": known}).status == 201
    refused = api("PUT", "policies/%2F/p", {"pattern": "", "definition": known | {"dedup-by": "id"}})
    assert "newest release" in refused.json["reason"]
    assert api("GET", "policies/%2F/p").json["definition"] == known
