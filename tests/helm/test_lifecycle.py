"""Releases are installed, upgraded and installed again; what was fixed when the cluster was formed stays."""

from base64 import b64decode
from functools import partial

import pytest

from tests.helm.api_server import ApiServer
from tests.helm.chart import CONFIG_MAP, STATEFUL_SET, release
from tests.helm.tool import helm, needs_helm, refusal

pytestmark = needs_helm

SECRET = "/api/v1/namespaces/sales/secrets/shop-warren-auth"


def uninstall(server: ApiServer) -> None:
    helm("uninstall", "shop", "--kube-apiserver", server.url, "--namespace", "sales")


@pytest.mark.parametrize(
    ("formed", "changed", "text"),
    [
        ("cluster.shards=8", "cluster.shards=16", "cluster.shards is 8 for this cluster"),
        pytest.param(
            "settings.shards=8",
            "cluster.shards=16",
            "cluster.shards is 8 for this cluster",
            marks=pytest.mark.long,
        ),
        ("replicaCount=3", "replicaCount=0,cluster.replicas=5", "cannot change while the cluster is stopped"),
        (
            "settings.peers=a=a:1",
            "settings.peers=a=a:1,replicaCount=5",
            "while settings.peers names the nodes",
        ),
        ("cluster.name=", "cluster.name=orders", "cluster.name is shop for this cluster"),
    ],
)
def test_change_of_the_formation_is_refused(server: ApiServer, formed: str, changed: str, text: str) -> None:
    """New nodes could form a second, empty cluster, while those with the data refuse to start."""
    helm(*release(server, "install", formed))
    before = server.objects[STATEFUL_SET]
    assert text in refusal(*release(server, "upgrade", changed))
    assert server.objects[STATEFUL_SET] == before


def test_change_of_the_formation_is_refused_after_the_release_was_uninstalled(server: ApiServer) -> None:
    """The volumes are still there, and one of three nodes would find its data on them."""
    helm(*release(server, "install", "replicaCount=1"))
    uninstall(server)
    assert STATEFUL_SET not in server.objects
    assert "replicaCount is 1 for this cluster" in refusal(*release(server, "install", "replicaCount=3"))
    del server.objects[CONFIG_MAP]  # as the text says
    helm(*release(server, "install", "replicaCount=3"))


def test_other_values_can_change(server: ApiServer) -> None:
    helm(*release(server, "install"))
    helm(*release(server, "upgrade", "settings.log_level=debug", "cluster.domain=example.org"))
    environment = server.objects[STATEFUL_SET]["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "WARREN_LOG_LEVEL", "value": "debug"} in environment


def test_password_lives_as_long_as_the_volumes(server: ApiServer) -> None:
    """The data knows the password of the first installation only."""
    password = partial(lambda: b64decode(server.objects[SECRET]["data"]["password"]))
    helm(*release(server, "install"))
    first = password()
    helm(*release(server, "upgrade"))
    assert password() == first
    uninstall(server)
    helm(*release(server, "install"))
    assert password() == first


def test_nothing_is_kept_where_the_volumes_go(server: ApiServer) -> None:
    helm(*release(server, "install", "persistence.whenDeleted=Delete"))
    uninstall(server)
    assert server.objects == {}
