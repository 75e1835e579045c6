"""What a resource requires of the cluster's version is checked after the caller's tags, and before all else."""

import pytest

from node.broker.version import Behaviour
from tests.management.api.client import ApiDriver
from tests.node.parts import host_of


@pytest.mark.parametrize(
    ("method", "path"),
    [
        ("PUT", "cluster-name"),
        ("PUT", "policies/missing/p"),
        ("DELETE", "operator-policies/missing/p"),
        ("POST", "vhosts/missing/deletion/protection"),
    ],
)
def test_unfinished_upgrade_is_the_first_refusal(method: str, path: str) -> None:
    api = ApiDriver()
    api.add_user("watcher", "monitoring")
    api.core.metadata.version = host_of(api.core).options.version = Behaviour.RELEASE_0_3 - 1
    assert api(method, path, {}, user="watcher").status == 401
    assert "newest release" in api(method, path, {}).json["reason"]
    assert api("GET", "cluster-name").status == 200
