"""With the chart's values for production, a cluster passes `warren doctor`, and its jobs work without plain ports."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.kubernetes import cluster, network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.scenes import CLAIM, create_tls_secret
from tests.helm.tool import CHART

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def kubernetes() -> Iterator[Kubernetes]:
    with cluster.running(network.IPV4) as running:
        for machine in network.MACHINES:
            running.kubectl("label", "node", machine, f"topology.kubernetes.io/zone=zone-{machine}")
        yield running


def prepare(release: Release, directory: Path) -> None:
    """The two objects that the file asks for."""
    namespace = release.namespace
    names = f"{FULL_NAME}.{namespace}.svc", f"*.{FULL_NAME}-nodes.{namespace}.svc.cluster.local"
    create_tls_secret(release, "warren-tls", names, directory)
    claim = CLAIM.replace("backups", "warren-backups")
    release.kubernetes.kubectl("create", f"--namespace={release.namespace}", "--filename=-", stdin=claim)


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
