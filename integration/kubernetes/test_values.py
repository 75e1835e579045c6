"""What only a real API server and scheduler can say of the chart's values."""

from pathlib import Path

import pytest

from integration.kubernetes.release import FULL_NAME, WITH_MQTT, Release
from integration.kubernetes.scenes import SMALL, restarts
from tests.compatibility.releases import NEWEST, check_out_or_skip

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def placed(release: Release) -> list[str]:
    """The machines of the three pods, once all are scheduled."""

    def machines() -> list[str]:
        return sorted(pod["spec"]["nodeName"] for pod in release.pods().values() if "nodeName" in pod["spec"])

    release.kubernetes.wait_until("all pods are scheduled", lambda: len(machines()) == 3)
    return machines()


def test_hard_spreading_needs_no_zone_labels(blank: Release) -> None:
    blank.deploy("--set=spread=hard")
    assert placed(blank) == ["m1", "m2", "m3"]


def test_upgrade_adds_mqtt_and_a_second_process(blank: Release) -> None:
    blank.deploy(SMALL)
    blank.wait_healthy()
    with blank.traffic("mqtt-and-processes") as figures:
        notes = blank.deploy("--reuse-values", WITH_MQTT, "--set=processes=2")
        blank.wait_healthy()
    assert (figures.lost, figures.unmarked_duplicates, figures.stalled) == (0, 0, 0)
    assert [restarts(pod) for pod in blank.pods().values()] == [0, 0, 0]
    assert f"ws://{FULL_NAME}.{blank.namespace}.svc:15675/ws" in notes
    assert [len(member["processes"]) for member in blank.members().values()] == [2, 2, 2]
    blank.pass_mqtt_messages()


def test_upgrade_from_the_chart_of_the_last_release(blank: Release, tmp_path: Path) -> None:
    """No immutable field changes. Only the chart is that of the release, so no node runs before."""
    chart = check_out_or_skip(NEWEST, tmp_path, parts=("deploy",)) / "deploy/helm/warren"
    values = "--set=cluster.shards=8,mqtt.enabled=true,stomp.enabled=true"
    blank.deploy(values, "--set=image.tag=absent,image.pullPolicy=Never", chart=chart)
    blank.deploy("--reuse-values")
    assert blank.get("statefulsets", FULL_NAME)["spec"]["updateStrategy"]["rollingUpdate"]["partition"] == 0
    blank.wait_healthy()
    assert [len(blank.status(pod)["shards"]) for pod in blank.pods().values()] == [1 + 8] * 3
