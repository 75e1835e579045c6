"""Releases are installed, upgraded and installed again; what was fixed when the cluster was formed stays."""

import re
from base64 import b64decode

import pytest

from tests.helm.api_server import ApiServer
from tests.helm.chart import STATEFUL_SET, release
from tests.helm.tool import helm, needs_helm, refusal

pytestmark = needs_helm

SECRET = "/api/v1/namespaces/sales/secrets/shop-warren-auth"
CLAIM = "/api/v1/namespaces/sales/persistentvolumeclaims/data-shop-warren-0"
TRIAL = "auth.user=trial,auth.password=first"


def login(server: ApiServer) -> str:
    return ":".join(b64decode(server.objects[SECRET]["data"][key]).decode() for key in ("user", "password"))


def add_claim(server: ApiServer, name: str = "data-shop-warren-0", **metadata: str) -> None:
    """As the StatefulSet's controller does."""
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name, **metadata}}
    server.objects[CLAIM.replace("data-shop-warren-0", name)] = claim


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
    add_claim(server)
    uninstall(server)
    assert STATEFUL_SET not in server.objects
    assert "replicaCount is 1 for this cluster" in refusal(*release(server, "install", "replicaCount=3"))
    del server.objects[CLAIM]  # as the text says
    helm(*release(server, "install", "replicaCount=3"))


def test_other_values_can_change(server: ApiServer) -> None:
    helm(*release(server, "install"))
    helm(*release(server, "upgrade", "settings.log_level=debug", "cluster.domain=example.org"))
    environment = server.objects[STATEFUL_SET]["spec"]["template"]["spec"]["containers"][0]["env"]
    assert {"name": "WARREN_LOG_LEVEL", "value": "debug"} in environment


def test_password_lives_as_long_as_the_volumes(server: ApiServer) -> None:
    """The data knows the password of the first installation only."""
    helm(*release(server, "install"))
    add_claim(server)
    first = login(server)
    assert "no effect" not in helm(*release(server, "upgrade"))
    uninstall(server)
    assert "auth.password differ from that Secret" in helm(*release(server, "install", TRIAL))
    assert login(server) == first


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("auth.user=shop,auth.password=second", "shop:second"),
        pytest.param("auth.user=shop", "shop:[A-Za-z0-9]{24}", marks=pytest.mark.long),
        pytest.param("restore.backup=latest,restore.url=s3://mq/shop", "trial:first", marks=pytest.mark.long),
    ],
)
def test_login_of_a_cluster_without_volumes(server: ApiServer, values: str, expected: str) -> None:
    """A claim that is being deleted does not count, nor does that of another release."""
    helm(*release(server, "install", TRIAL))
    uninstall(server)
    add_claim(server, deletionTimestamp="2026-01-01T00:00:00Z")
    add_claim(server, "data-shop-warren-2-warren-0")
    helm(*release(server, "install", values))
    assert re.fullmatch(expected, login(server))


@pytest.mark.long
def test_new_secret_for_old_data_is_pointed_out(server: ApiServer) -> None:
    helm(*release(server, "install"))
    add_claim(server)
    uninstall(server)
    del server.objects[SECRET]
    assert "reset_default_user" in helm(*release(server, "install"))


def test_other_storage_class_is_refused_with_what_to_do(server: ApiServer) -> None:
    helm(*release(server, "install", "persistence.storageClass=fsat"))
    assert "--cascade=orphan" in refusal(*release(server, "upgrade", "persistence.storageClass=fast"))


def test_nothing_is_kept_where_the_volumes_go(server: ApiServer) -> None:
    helm(*release(server, "install", "persistence.whenDeleted=Delete"))
    uninstall(server)
    assert server.objects == {}
