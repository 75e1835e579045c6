"""What happens to a cluster on Kubernetes, while clients publish and consume through its Service."""

import contextlib
import json
import time
from collections.abc import Iterator

import pytest

from integration.kubernetes.clients import Figures
from integration.kubernetes.cluster import Json
from integration.kubernetes.release import FULL_NAME, PODS, SELECTOR, Release
from integration.kubernetes.scenes import CUT_S, SILENCE_S_MAX, restarts

pytestmark = pytest.mark.timeout(1800)


@contextlib.contextmanager
def scene(release: Release, name: str) -> Iterator[Figures]:
    """Clients run during the block and until the cluster has recovered. No message is lost or doubled in silence."""
    with release.traffic(name) as figures:
        yield figures
        release.wait_healthy()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert [name for name, pod in release.pods().items() if restarts(pod)] == []


def identities(release: Release) -> set[str]:
    return {pod["metadata"]["uid"] for pod in release.pods().values()}


def evict(release: Release, pod: str) -> str:
    """Ask whether a drain could take the pod, and return the refusal."""
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})
    path = f"/api/v1/namespaces/{release.namespace}/pods/{pod}/eviction?dryRun=All"
    return release.kubernetes.sandbox.attempt(
        "kubectl", "create", "--raw", path, "--filename=-", stdin=eviction
    ).stderr


def test_install_helm_test_and_mqtt(release: Release) -> None:
    """The machines have no zone labels, and each gets one pod."""
    assert len({pod["spec"]["nodeName"] for pod in release.pods().values()}) == 3
    with scene(release, "install"):
        assert "one message" in release.helm("test", "--logs")
        release.pass_mqtt_messages()


@pytest.mark.long
@pytest.mark.alone
def test_pod_cut_off(release: Release) -> None:
    """It leaves the Service and closes its clients, but is not restarted. The budget protects the other two."""
    alone, *others = release.pods().values()
    with scene(release, "pod-cut-off") as figures, release.kubernetes.cut(alone, *others):
        end = time.monotonic() + CUT_S
        release.kubernetes.wait_until("it is not ready", lambda: release.ready() == set(PODS[1:]))
        release.kubernetes.wait_until(
            "the budget is used up",
            lambda: release.get("poddisruptionbudgets", FULL_NAME)["status"]["disruptionsAllowed"] == 0,
        )
        assert "disruption budget" in evict(release, PODS[1])
        time.sleep(max(0, end - time.monotonic()))
    assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait
    assert figures.reconnects >= 2


@pytest.mark.long
@pytest.mark.alone
def test_one_link_broken(release: Release) -> None:
    """Every node raises the alarm, also the one whose own links work, and all queues go on.

    While a node is short of processor time, the network is not blamed. So the alarms need not be on together.
    """
    pods = list(release.pods().values())
    unaware = list(pods)

    def has_alarm(pod: Json) -> bool:
        return "partition" in [alarm["name"] for alarm in release.status(pod).get("alarms", [])]

    def all_have_had_it() -> bool:
        unaware[:] = [pod for pod in unaware if not has_alarm(pod)]
        return not unaware

    with scene(release, "link-broken") as figures, release.kubernetes.cut(pods[0], pods[1]):
        end = time.monotonic() + CUT_S
        release.kubernetes.wait_until("all nodes have had the alarm", all_have_had_it)
        time.sleep(max(0, end - time.monotonic()))
    assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait


@pytest.mark.long
def test_volume_lost(release: Release) -> None:
    claim = f"data-{PODS[2]}"
    before = release.volume(claim)
    with scene(release, "volume-lost") as figures:
        release.kubectl("delete", "pvc", claim, "--wait=false")
        release.delete_pods(PODS[2])
    assert release.volume(claim) != before
    assert figures.reconnects >= 2


@pytest.mark.long
def test_drain(release: Release) -> None:
    """Two machines are drained at once. The budget lets their pods go one after the other."""
    machines = [release.pods()[name]["spec"]["nodeName"] for name in PODS[:2]]
    try:
        with scene(release, "drain"):
            release.kubectl("drain", *machines, f"--pod-selector={SELECTOR}", "--delete-emptydir-data")
        assert {pod["spec"]["nodeName"] for pod in release.pods().values()} & set(machines) == set()
    finally:
        release.kubectl("uncordon", *machines)


@pytest.mark.long
def test_all_pods_deleted(release: Release) -> None:
    before = identities(release)
    with scene(release, "all-pods-deleted"):
        release.delete_pods(*release.pods())
    assert identities(release) & before == set()


@pytest.mark.long
@pytest.mark.alone
def test_stop_waits_until_the_others_have_a_majority(release: Release) -> None:
    """Neither an upgrade nor `kubectl delete` asks the budget. Here pod 2 is deleted while pod 0 is away."""
    away, staying, stopping = release.pods().values()
    with scene(release, "stop-waits") as figures, release.kubernetes.cut(away, staying, stopping):
        release.kubernetes.wait_until("it is not ready", lambda: release.ready() == set(PODS[1:]))
        release.kubectl("delete", "pod", PODS[2], "--wait=false")
        time.sleep(CUT_S)
        assert release.pods()[PODS[2]]["metadata"]["uid"] == stopping["metadata"]["uid"]
        assert release.status(stopping)["is_ready"]
    assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait
