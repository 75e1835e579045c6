"""What the chart renders when the number of pods changes. test_scale_hook.py runs the hook."""

import re

import pytest

from tests.helm.api_server import ApiServer
from tests.helm.chart import CONFIG_MAP, STATEFUL_SET, release
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm, refusal

pytestmark = needs_helm

JOB = "/apis/batch/v1/namespaces/sales/jobs/shop-warren-scale"


def hook_events(server: ApiServer, *values: str) -> list[str]:
    """When the hook of an upgrade with these values would run."""
    rendered = helm(*release(server, "upgrade", *values), "--dry-run=server")
    return re.findall(r"helm.sh/hook: (pre-\S+)", rendered)


def test_pod_template_does_not_depend_on_the_size() -> None:
    """A change of it would restart all pods."""
    more = "tls.issuer.name=ca,tls.betweenNodes=true,restore.backup=latest,restore.existingClaim=backups"
    templates = [
        helm("template", "shop", str(CHART), "--show-only=templates/statefulset.yaml", f"--set={more},{size}")
        for size in ("replicaCount=0", "replicaCount=1", "replicaCount=9,cluster.replicas=5")
    ]
    assert len({each.partition("\n  template:\n")[2] for each in templates}) == 1


def test_new_pods_get_the_new_peers(server: ApiServer) -> None:
    helm(*release(server, "install", "replicaCount=1"))
    helm(*release(server, "upgrade", "replicaCount=3"), "--no-hooks")
    assert server.objects[CONFIG_MAP]["data"]["peers"].split(",") == [
        f"shop-warren-{i}=shop-warren-{i}.shop-warren-nodes.sales.svc.cluster.local:7672" for i in range(3)
    ]


@pytest.mark.starts_early
def test_upgrade_waits_for_the_hook_only_if_it_has_work(server: ApiServer) -> None:
    always = ["pre-upgrade,pre-rollback"]
    helm(*release(server, "install"))
    assert hook_events(server, "settings.log_level=debug") == ["pre-rollback"]
    assert hook_events(server, "replicaCount=0") == []
    for change in ("replicaCount=2", "replicaCount=5", "cluster.replicas=1"):
        assert hook_events(server, change) == always
    server.objects[STATEFUL_SET]["spec"]["replicas"] = 1  # by kubectl scale
    assert hook_events(server) == ["pre-rollback"]
    server.objects[STATEFUL_SET]["spec"]["replicas"] = 4
    assert hook_events(server) == always
    server.objects[STATEFUL_SET]["spec"]["replicas"] = 3
    server.objects[JOB] = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "shop-warren-scale"}}
    assert hook_events(server) == always, "a drain that Helm gave up on must be cancelled"


def test_hook_always_runs_where_the_chart_is_rendered_offline() -> None:
    assert "helm.sh/hook: pre-upgrade,pre-rollback" in helm("template", "shop", str(CHART))


def test_stopped_cluster_keeps_its_size(server: ApiServer) -> None:
    """With fewer pods it might have no majority, and nobody could drain the others."""
    helm(*release(server, "install", "replicaCount=5"))
    before = server.objects[CONFIG_MAP]["data"]
    assert "No node is drained" in helm(*release(server, "upgrade", "replicaCount=0"))
    assert server.objects[STATEFUL_SET]["spec"]["replicas"] == 0
    assert server.objects[CONFIG_MAP]["data"] == before
    assert "start it with 5" in refusal(*release(server, "upgrade", "replicaCount=3"))
    helm(*release(server, "upgrade", "replicaCount=5"))


def test_release_that_never_ran_starts_with_any_size(server: ApiServer) -> None:
    helm(*release(server, "install", "replicaCount=0"))
    helm(*release(server, "upgrade", "replicaCount=5,cluster.replicas=5"), "--no-hooks")


@pytest.mark.parametrize(
    "has_config_map", [True, pytest.param(False, marks=pytest.mark.long)], ids=["0.3.0", "0.1.0"]
)
def test_upgrade_from_a_release_comes_before_scaling(server: ApiServer, has_config_map: bool) -> None:
    """New pods would wait for the upgrade of the old ones, and the rolling upgrade for the new pods."""
    helm(*release(server, "install"))
    del server.objects[CONFIG_MAP]["data"]["peers"]
    if not has_config_map:
        del server.objects[CONFIG_MAP]
    for count in (2, 5):
        assert "upgrade with 3" in refusal(*release(server, "upgrade", f"replicaCount={count}"))
    assert hook_events(server) == ["pre-rollback"]


def test_selectors_of_nodes_do_not_catch_jobs() -> None:
    values = ("--set=backup.schedule=@daily,backup.existingClaim=backups,labels.team=mq",)
    for template in ("scale.yaml", "backup.yaml", "tests/message.yaml"):
        rendered = helm("template", "shop", str(CHART), f"--show-only=templates/{template}", *values)
        pod = rendered.rpartition("template:\n")[2]
        assert "team: mq" in pod
        assert "app.kubernetes.io/name" not in pod


def test_rights_stay_in_the_namespace_and_can_be_left_out() -> None:
    installed = install()
    assert installed.objects["Role/shop-warren-zone"]["rules"] == [
        {"apiGroups": ["discovery.k8s.io"], "resources": ["endpointslices"], "verbs": ["list"]}
    ]
    assert "warren-api-access" not in [
        each["name"] for each in installed.pod["containers"][0]["volumeMounts"]
    ]
    without = install("--set=rbac.create=false")
    assert [name for name in without.objects if name.startswith("Role")] == []
    assert "initContainers" not in without.pod
