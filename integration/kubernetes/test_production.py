"""With the chart's values for production, a cluster passes `warren doctor`, and its jobs work without plain ports."""

from pathlib import Path

import pytest

from integration.kubernetes.production import kubernetes, prepare
from integration.kubernetes.release import FULL_NAME, PODS, Release
from tests.helm.tool import CHART

__all__ = ["kubernetes"]  # fixtures

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_production_values_pass_the_doctor(blank: Release, tmp_path: Path) -> None:
    prepare(blank, tmp_path)
    blank.deploy("--wait", f"--values={CHART / 'values-production.yaml'}")
    blank.kubectl("create", "job", f"--from=cronjob/{FULL_NAME}-backup", "first-backup")
    blank.kubectl("wait", "--for=condition=complete", "--timeout=100s", "job/first-backup")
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
