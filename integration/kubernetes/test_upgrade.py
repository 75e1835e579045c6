"""Helm takes a cluster that is in use from the chart and the program of the last release to the present ones."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

import node as present
from integration.kubernetes import network
from integration.kubernetes.cluster import IMAGE, Kubernetes
from integration.kubernetes.release import PODS, WITH_MQTT, Release
from integration.kubernetes.scenes import SMALL, running_or_exit
from node.broker.version import NEWEST as NEWEST_BEHAVIOUR
from tests.compatibility.releases import NEWEST, PACKAGES, check_out_or_skip

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

OLD_TAG = "last-release"
OLD_IMAGE = f"warren:{OLD_TAG}"
DOCKERFILE = f"""\
FROM {IMAGE}
USER root
RUN rm -r /opt/warren/src/node /opt/warren/src/cluster
COPY node /opt/warren/src/node
COPY cluster /opt/warren/src/cluster
COPY deploy/docker/bin/ /usr/local/bin/
USER 5672
"""
"""As in tests/compatibility/releases.py, the release runs with the present packages, and without its compiled parts."""


@pytest.fixture(scope="module")
def sources(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return check_out_or_skip(NEWEST, tmp_path_factory.mktemp("release"), parts=(*PACKAGES, "deploy"))


@pytest.fixture(scope="module")
def kubernetes(sources: Path) -> Iterator[Kubernetes]:
    (sources / "Dockerfile").write_text(DOCKERFILE)
    subprocess.run(["docker", "build", "--quiet", "--tag", OLD_IMAGE, sources], check=True)
    try:
        with running_or_exit(network.IPV4, other_images=[OLD_IMAGE]) as running:
            yield running
    finally:
        subprocess.run(["docker", "image", "rm", OLD_IMAGE], check=True, capture_output=True)


def versions(release: Release) -> list[str | None]:
    return [release.status(pod).get("version") for pod in release.pods().values() if "podIP" in pod["status"]]


def test_rolling_upgrade_loses_nothing_although_an_old_pod_is_killed(blank: Release, sources: Path) -> None:
    blank.deploy(SMALL, WITH_MQTT, f"--set=image.tag={OLD_TAG}", chart=sources / "deploy/helm/warren")
    blank.wait_healthy()
    assert versions(blank) == [NEWEST] * len(PODS)

    with blank.traffic("upgrade-from-release", has_mqtt=True) as figures:
        blank.deploy("--reuse-values")
        blank.kubernetes.wait_until("a pod is upgraded", lambda: present.__version__ in versions(blank))
        blank.kubectl("delete", "pod", PODS[0], "--grace-period=1", "--wait=false")
        blank.wait_healthy()

    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert versions(blank) == [present.__version__] * len(PODS)
    reached = f"has reached version {NEWEST_BEHAVIOUR:d}:"
    blank.kubernetes.wait_until("the upgrade has ended", lambda: reached in blank.kubectl("logs", PODS[-1]))


def test_held_upgrade_is_rolled_back_to_the_last_release_and_then_finished(
    blank: Release, sources: Path
) -> None:
    def hold() -> None:
        assert "warren upgrade finish" in blank.deploy(SMALL, "--set=settings.hold_upgrade=true")
        blank.wait_healthy()
        assert json.loads(blank.warren("upgrade", "--json"))["state"] == "held"

    blank.deploy(SMALL, f"--set=image.tag={OLD_TAG}", chart=sources / "deploy/helm/warren")
    blank.wait_healthy()
    with blank.traffic("held-back-held-finished") as figures:
        hold()
        blank.helm("rollback", "1")
        blank.wait_healthy()
        assert versions(blank) == [NEWEST] * len(PODS)
        hold()
        blank.warren("upgrade", "finish", "--yes")
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert json.loads(blank.warren("upgrade", "--json"))["state"] == "finished"
