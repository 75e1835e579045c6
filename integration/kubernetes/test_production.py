"""With the chart's values for production, a cluster passes `warren doctor`, and its jobs work without plain ports."""

from pathlib import Path

import pytest

from integration.kubernetes.release import PODS, Release
from integration.kubernetes.scenes import back_up, prepare_for_production
from tests.helm.tool import CHART

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]


def test_production_values_pass_the_doctor(blank: Release, tmp_path: Path) -> None:
    prepare_for_production(blank, tmp_path)
    blank.deploy("--wait", f"--values={CHART / 'values-production.yaml'}")
    back_up(blank)
    assert "Nothing was found." in blank.warren("doctor")

    assert "one message" in blank.helm("test", "--logs")
    blank.deploy("--reuse-values", "--set=replicaCount=2,cluster.replicas=2")
    assert PODS[2] not in blank.warren("nodes", "--wait")
    plain = (
        "curl",
        "--max-time",
        "5",
        f"http://{blank.pods()[PODS[0]]['status']['podIP']}:15672/health/live",
    )
    assert "connect" in blank.kubernetes.sandbox.attempt(*plain).stderr
