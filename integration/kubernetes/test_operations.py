"""Steps of docs/operations/kubernetes.md that rest on what a real Kubernetes does."""

import subprocess
from pathlib import Path

import pytest

from integration.kubernetes.cluster import IMAGE, Json
from integration.kubernetes.deployment import ROOT
from integration.kubernetes.release import FULL_NAME, NAME, PODS, Release
from integration.kubernetes.scenes import SMALL, create_claim
from tests.helm.tool import CHART

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

RELEASE_0_4 = "8a3c123e"


def render_and_apply(release: Release, *values: str, chart: Path = CHART) -> None:
    scope, tag = f"--namespace={release.namespace}", f"--set=image.tag={IMAGE.partition(':')[2]}"
    rendered = release.kubernetes.sandbox.run(
        "helm", "template", NAME, chart, "--no-hooks", scope, tag, SMALL, *values
    )
    release.kubernetes.kubectl("apply", scope, "--as=installer", "--filename=-", stdin=rendered)


def secrets(release: Release) -> Json:
    return {each["metadata"]["name"]: each["data"] for each in release.get("secrets")["items"]}


def wait_for_jobs(release: Release, count: int) -> None:
    def succeeded() -> int:
        return sum(job["status"].get("succeeded", 0) for job in release.jobs("secrets"))

    release.kubernetes.wait_until("the Jobs have ended", lambda: succeeded() == count)


def test_rendering_twice_changes_no_secret(blank: Release) -> None:
    """The last rendering has another Job, which runs too."""
    render_and_apply(blank)
    wait_for_jobs(blank, 1)
    blank.wait_healthy()
    before = secrets(blank)
    render_and_apply(blank)
    render_and_apply(blank, "--set=jobs.podLabels.again=yes")
    wait_for_jobs(blank, 2)
    assert secrets(blank) == before
    assert set(before) == {f"{FULL_NAME}-auth", f"{FULL_NAME}-cluster"}


def test_rendering_keeps_the_secrets_that_the_chart_of_0_4_has_made(blank: Release, tmp_path: Path) -> None:
    archive = subprocess.check_output(["git", "-C", ROOT, "archive", RELEASE_0_4, "deploy"])
    subprocess.run(["tar", "--extract", "--directory", tmp_path], input=archive, check=True)
    render_and_apply(blank, "--set=replicaCount=0", chart=tmp_path / "deploy/helm/warren")
    before = secrets(blank)
    render_and_apply(blank, "--set=replicaCount=0")
    wait_for_jobs(blank, 1)
    assert secrets(blank) == before
    annotations = blank.get("secrets", f"{FULL_NAME}-cluster")["metadata"]["annotations"]
    assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false"


def test_recovery_from_a_lost_majority(blank: Release) -> None:
    """The first pod is among the lost ones: it is the one that founds a cluster."""
    *lost, survivor = PODS
    blank.deploy(SMALL)
    blank.wait_healthy()
    blank.warren("queues", "declare", "orders")
    blank.warren("publish", "orders", "order-1")
    blank.wait_healthy()
    blank.kubectl("delete", "pvc", *(f"data-{pod}" for pod in lost), "--wait=false")
    blank.delete_pods(*lost)
    recover = ("exec", survivor, "--", "warren", "recover", "--lost", ",".join(lost), "--yes")

    def has_recovered() -> bool:
        """It is refused until the survivor has missed the others."""
        result = blank.attempt(*recover)
        print(result.stdout + result.stderr, end="")
        return result.returncode == 0

    blank.kubernetes.wait_until("the recovery has ended", has_recovered)
    blank.wait_healthy()
    assert sorted(blank.members()) == list(PODS)
    assert "order-1" in blank.warren("get", "orders")


def test_backup_that_hangs_is_ended(blank: Release) -> None:
    """Its pod waits for a claim that does not exist. Once it does, a later backup succeeds."""
    backup = "--set=backup.schedule=* * * * *,backup.existingClaim=backups"
    blank.deploy(SMALL, "--set=replicaCount=1,cluster.replicas=1,backup.activeDeadlineSeconds=30", backup)

    def conditions() -> list[Json]:
        return [each for job in blank.jobs("backup") for each in job["status"].get("conditions", [])]

    blank.kubernetes.wait_until(
        "the Job is ended", lambda: any(each.get("reason") == "DeadlineExceeded" for each in conditions())
    )
    create_claim(blank, "backups")
    blank.kubernetes.wait_until(
        "a backup is complete", lambda: any(each["type"] == "Complete" for each in conditions())
    )
    pods = blank.get("pods", labelSelector="app.kubernetes.io/component=backup")["items"]
    assert {pod["spec"]["serviceAccountName"] for pod in pods} == {f"{FULL_NAME}-backup"}


def test_uninstall_does_not_use_the_grace_period(blank: Release) -> None:
    """Pods that are deleted together do not wait for each other. With this grace period, a wait would not end."""
    blank.deploy(SMALL, "--set=terminationGracePeriodSeconds=3600")
    blank.wait_healthy()
    blank.helm("uninstall")
    blank.kubernetes.wait_until("all pods are gone", lambda: not blank.pods())
