"""An upgrade or a rollback mends a cluster in trouble by itself, and leaves alone the pods that serve."""

import time

import pytest

from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.scenes import CUT_S, SILENCE_S_MAX, SMALL, restarts

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

WRONG_SETTING = "--set=settings.oauth_resource_server_id=x,settings.oauth_keys_file=/missing.pem"


def identities(release: Release, *names: str) -> list[tuple[str, str | None]]:
    pods = release.pods()
    return [
        (pods[name]["metadata"]["uid"], pods[name]["metadata"].get("deletionTimestamp")) for name in names
    ]


def wait_for_crashes(release: Release, *names: str) -> None:
    def crashing() -> set[str]:
        pods = release.pods().items()
        return {name for name, pod in pods if "containerStatuses" in pod["status"] and restarts(pod)}

    release.kubernetes.wait_until("the pods have crashed", lambda: crashing() == set(names))


def test_upgrade_that_waits_mends_pods_that_run_and_do_not_find_each_other(blank: Release) -> None:
    blank.deploy(SMALL, "--set=cluster.domain=mistyped.local")

    def started() -> list[bool]:
        return [
            each["started"]
            for pod in blank.pods().values()
            for each in pod["status"].get("containerStatuses", [])
        ]

    blank.kubernetes.wait_until("the nodes run", lambda: started() == [True] * len(PODS))
    blank.deploy(SMALL, "--wait")
    assert blank.ready() == set(PODS)


def test_broken_upgrade_spares_the_majority_and_rollback_mends_a_cluster_that_is_down(blank: Release) -> None:
    blank.deploy(SMALL, "--wait")
    blank.warren("queues", "declare", "orders")
    blank.warren("publish", "orders", "order-1")
    before = identities(blank, *PODS[:2])
    blank.deploy(SMALL, WRONG_SETTING)
    wait_for_crashes(blank, PODS[2])
    blank.deploy(SMALL, WRONG_SETTING, "--set=settings.heartbeat_s=50")
    time.sleep(CUT_S)  # longer than the Job lets a pod settle
    assert identities(blank, *PODS[:2]) == before

    blank.delete_pods(*PODS[:2])
    wait_for_crashes(blank, *PODS)
    blank.helm("rollback", "1")  # the `--wait` of Helm 4 gives up at the sight of a pod that crashes
    blank.wait_healthy()
    assert "order-1" in blank.warren("get", "orders")


@pytest.mark.alone
def test_clients_go_on_while_an_upgrade_mends_the_first_pod(blank: Release) -> None:
    """Kubernetes stops the last pod first, which the majority needs until the Job has replaced the first one."""
    blank.deploy(SMALL, "--wait", "--set=image.pullPolicy=Never")
    with blank.traffic("mend-first-pod") as figures:
        blank.kubectl("set", "image", f"pod/{PODS[0]}", "warren=warren:absent")
        blank.kubernetes.wait_until("the first pod is down", lambda: blank.ready() == set(PODS[1:]))
        blank.deploy(SMALL, "--set=settings.heartbeat_s=50")
        blank.wait_healthy()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert figures.longest_wait_s <= SILENCE_S_MAX, figures.longest_wait


def test_new_cluster_gets_its_own_login_although_the_old_secret_was_changed(blank: Release) -> None:
    one = (SMALL, "--set=replicaCount=1,cluster.replicas=1")
    blank.deploy(SMALL, "--set=replicaCount=0,auth.password=first")
    blank.kubectl("patch", "secret", f"{FULL_NAME}-auth", '--patch={"stringData": {"password": "changed"}}')
    blank.helm("uninstall")
    assert f"delete secret {FULL_NAME}-auth" in blank.refusal("--install", *one, "--set=auth.password=second")
    blank.kubectl("delete", "secret", f"{FULL_NAME}-auth")
    blank.deploy(*one, "--set=auth.password=second", "--wait")
    assert blank.login == "warren:second"
    assert "one message" in blank.helm("test", "--logs")
