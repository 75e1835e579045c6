"""Which pods the rollout Job replaces, and when there is one. integration/kubernetes/test_mending.py runs it."""

import ast
import runpy

import pytest

from tests.helm.api_server import ApiServer, Json
from tests.helm.chart import STATEFUL_SET, release
from tests.helm.installation import install
from tests.helm.tool import CHART, helm, needs_helm

PROGRAM = runpy.run_path(str(CHART / "files/rollout.py"))
STATES = {
    "dead": (False, False, {"status": "False", "reason": "ContainersNotReady"}),
    "unready": (True, False, {"status": "False", "reason": "ContainersNotReady"}),
    "ready": (True, True, {"status": "True"}),
    "sidecar": (True, True, {"status": "False", "reason": "ContainersNotReady"}),
    "lost": (True, True, {"status": "False"}),
}
"""Whether the node's container has started and is ready, and the pod's condition Ready."""


def pod(number: int, words: str) -> Json:
    """`words`: a state, and `new` or `stopping`."""
    state, *marks = words.split()
    has_started, is_ready, condition = STATES[state]
    revision = "new" if "new" in marks else "old"
    metadata = {"name": str(number), "uid": f"{number}-{revision}", "resourceVersion": "1"}
    return {
        "metadata": metadata
        | {"labels": {"controller-revision-hash": revision}}
        | ({"deletionTimestamp": "now"} if "stopping" in marks else {}),
        "status": {
            "conditions": [{"type": "Ready", **condition}],
            "containerStatuses": [{"name": "warren", "started": has_started, "ready": is_ready}],
        },
    }


def replaced(*looks: str) -> list[str]:
    """What it replaces at each look, as the pods' numbers. Between two looks, a pod has time to settle."""
    count = len(looks[0].split(","))
    rollout, chosen = PROGRAM["Rollout"]((count - 1) // 2), []
    for step, look in enumerate(looks):
        pods = [PROGRAM["Pod"].of(pod(*each), "new") for each in enumerate(look.split(","))]
        chosen.append("".join(each.name for each in rollout.choose(pods, count, step * PROGRAM["SETTLE_S"])))
    return chosen


@pytest.mark.parametrize(
    ("pods", "at_once", "later"),
    [
        pytest.param("dead, dead, unready new", "01", "01", id="no old node starts"),
        pytest.param("dead, dead, dead new", "01", "01", id="the last pod has trouble of its own"),
        pytest.param("unready, unready, unready new", "", "01", id="the old nodes do not find each other"),
        pytest.param("unready, unready, unready", "", "2", id="Kubernetes replaces no pod"),
        pytest.param("unready, unready, dead new", "", "", id="the new template starts no node"),
        pytest.param("ready, ready, dead new", "", "", id="a majority serves"),
        pytest.param("ready, ready, unready new", "", "", id="the new node does not find the others"),
        pytest.param("dead, ready, ready stopping", "0", "0", id="the last pod waits for the first"),
        pytest.param("unready, ready, ready stopping", "", "0", id="it waits for one that runs"),
        pytest.param("unready, ready, unready new", "", "", id="an unready node may be needed"),
        pytest.param("unready, unready, ready, ready, ready new", "", "1", id="one that runs at a time"),
        pytest.param("sidecar, sidecar, sidecar", "", "2", id="nodes serve beside unready sidecars"),
        pytest.param("sidecar, sidecar, unready new", "", "", id="and are needed"),
        pytest.param("lost, unready, unready new", "", "01", id="a lost machine does not serve"),
    ],
)
def test_pods_that_are_replaced(pods: str, at_once: str, later: str) -> None:
    assert replaced(pods, pods) == [at_once, later]


def test_pod_that_fails_during_a_broken_upgrade_keeps_the_template_that_works() -> None:
    outage = "unready, dead, dead new"
    assert replaced("ready, ready, dead new", outage, outage, outage) == [""] * 4


def test_election_restarts_no_pod() -> None:
    assert (
        replaced("ready, ready, ready new", "unready, unready, unready new", "ready, ready, ready new")
        == [""] * 3
    )


def test_programs_run_in_the_image_of_the_last_release() -> None:
    """A held upgrade can go back to it, and it has Python 3.11."""
    for file in (CHART / "files").glob("*.py"):
        assert ast.parse(file.read_text(), feature_version=(3, 11)).body


@needs_helm
def test_each_change_of_the_pods_and_each_rollback_has_a_job(server: ApiServer) -> None:
    def jobs() -> list[str]:
        return [path for path, each in server.objects.items() if each["kind"] == "Job"]

    helm(*release(server, "install"))
    (first,) = jobs()
    server.objects[STATEFUL_SET]["status"] = {"replicas": 3, "readyReplicas": 0}
    assert "A Job replaces those" in helm(*release(server, "upgrade", "settings.log_level=debug"))
    assert len(jobs()) == 1
    assert jobs() != [first]
    helm("rollback", "shop", "1", "--no-hooks", "--kube-apiserver", server.url, "--namespace", "sales")
    assert jobs() == [first]


@needs_helm
def test_job_may_delete_only_the_pods_of_the_nodes() -> None:
    rules = install().objects["Role/shop-warren-rollout"]["rules"]
    assert {(*each["resources"], *each["verbs"]): each["resourceNames"] for each in rules} == {
        ("statefulsets", "get"): ["shop-warren"],
        ("pods", "get", "delete"): ["shop-warren-0", "shop-warren-1", "shop-warren-2"],
    }


@needs_helm
def test_notes_say_what_to_delete_if_the_chart_may_not(server: ApiServer) -> None:
    assert "delete pod" not in helm(*release(server, "install", "rbac.create=false"))
    server.objects[STATEFUL_SET]["status"] = {"replicas": 3}
    assert "delete pod" in helm(*release(server, "upgrade", "rbac.create=false"))
