"""The number of pods changes, by Helm, by kubectl, and because a machine is gone."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.network import IPV4
from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.scenes import (
    SMALL,
    create_tls_secret,
    give_zones,
    restarts,
    running_or_exit,
    scale,
)

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


@pytest.fixture(scope="module")
def kubernetes() -> Iterator[Kubernetes]:
    """It is not the shared one, because a test takes a machine away."""
    with running_or_exit(IPV4) as running:
        yield running


def processes(release: Release, *names: str) -> list[tuple[str, int]]:
    """It changes if one of the pods is replaced or restarted."""
    pods = release.pods()
    return [(pods[name]["metadata"]["uid"], restarts(pods[name])) for name in names]


def test_three_to_five_and_back(kubernetes: Kubernetes, blank: Release) -> None:
    """The second growth is a rollback, and finds the volumes of the drained pods."""
    give_zones(kubernetes)
    blank.deploy(SMALL)
    blank.wait_healthy()
    before = processes(blank, *PODS)
    with blank.traffic("3-5-3") as figures:
        scale(blank, 5, "--wait")
        places = {name: (member["host"], member["zone"]) for name, member in blank.members().items()}
        machines = {name: pod["spec"]["nodeName"] for name, pod in blank.pods().items()}
        assert places == {name: (machine, f"zone-{machine}") for name, machine in machines.items()}
        scale(blank, 3, "--wait")
        blank.helm("rollback", "2")
        blank.wait_healthy()
        assert sorted(member["id"] for member in blank.members().values()) == [1, 2, 3, 6, 7]
        blank.helm("rollback", "1")
        blank.wait_healthy()
        assert sorted(blank.members()) == list(PODS)
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert processes(blank, *PODS) == before


def test_one_to_three_with_tls_and_back(blank: Release, tmp_path: Path) -> None:
    """On the way back, each refusal names its reason and changes nothing."""
    create_tls_secret(blank, "tls", [f"*.{FULL_NAME}-nodes.{blank.namespace}.svc.cluster.local"], tmp_path)
    blank.deploy(SMALL, "--set=replicaCount=1,tls.existingSecret=tls,tls.betweenNodes=true")
    blank.wait_healthy()
    before = processes(blank, PODS[0])
    with blank.traffic("1-3-1") as figures:
        scale(blank, 3)
        assert "set cluster.replicas=1 too" in blank.refusal("--set=replicaCount=1", "--rollback-on-failure")
        blank.warren("users", "add", "anna", "--password=a/b c", "--tag=administrator")
        blank.kubectl("patch", "secret", f"{FULL_NAME}-auth", '--patch={"stringData": {"user": "anna"}}')
        assert "refuses the login of 'anna'" in blank.refusal("--set=replicaCount=1,cluster.replicas=1")
        assert sorted(blank.members()) == list(PODS)
        blank.kubectl("patch", "secret", f"{FULL_NAME}-auth", '--patch={"stringData": {"password": "a/b c"}}')
        scale(blank, 1, "--set=cluster.replicas=1")
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert processes(blank, PODS[0]) == before


def test_bare_scaling_loses_nothing(blank: Release) -> None:
    def alarms() -> dict[str, str]:
        return {each["name"]: each["text"] for each in blank.status(blank.pods()[PODS[0]]).get("alarms", [])}

    blank.deploy(SMALL)
    blank.wait_healthy()
    with blank.traffic("bare-scale") as figures:
        blank.kubectl("scale", "statefulset", FULL_NAME, "--replicas=1")
        blank.kubernetes.wait_until("the alarm is raised", lambda: "no_majority" in alarms())
        print(f"\n{alarms()['no_majority']}")
        assert "scale" in alarms()["no_majority"]
        blank.kubectl("scale", "statefulset", FULL_NAME, "--replicas=4")
        blank.wait_healthy()
        assert len(blank.members()) == 4
        scale(blank, 3, "--force-conflicts")
        blank.deploy("--reuse-values", "--set=replicaCount=0")
        blank.kubernetes.wait_until("all pods are gone", lambda: not blank.pods())
        scale(blank, 3)
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)


def test_machine_lost_for_good(kubernetes: Kubernetes, blank: Release) -> None:
    """Its pod's volume goes with it. This is the last test here, because the machine does not return."""
    blank.deploy(SMALL)
    blank.wait_healthy()
    (victim,) = [name for name, pod in blank.pods().items() if pod["spec"]["nodeName"] == "m3"]
    others = [name for name in PODS if name != victim]
    before, volume = processes(blank, *others), blank.volume(f"data-{victim}")
    with blank.traffic("machine-lost", "heartbeat=5") as figures:
        kubernetes.sandbox.run("ip", "link", "set", "m3", "down")
        blank.kubectl("delete", "pvc", f"data-{victim}", "--wait=false")
        kubernetes.kubectl("delete", "node", "m3")
        kubernetes.wait_until(
            "the pod is on another machine",
            lambda: blank.pods().get(victim, {"spec": {}})["spec"].get("nodeName") in ("m1", "m2"),
        )
        blank.wait_healthy()
    print(json.dumps({name: member["host"] for name, member in blank.members().items()}))
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert blank.volume(f"data-{victim}") != volume
    assert processes(blank, *others) == before
