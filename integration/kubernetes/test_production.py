"""With the chart's values for production, a cluster passes `warren doctor`, and its jobs work without plain ports."""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.kubernetes import cluster, network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import FULL_NAME, PODS, Release
from integration.kubernetes.scenes import CLAIM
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
    names = f"{FULL_NAME}.{release.namespace}.svc,*.{FULL_NAME}-nodes.{release.namespace}.svc.cluster.local"
    subprocess.run(
        [sys.executable, "-m", "node", "certs", "nodes", f"--hosts={names}"], cwd=directory, check=True
    )
    files = {"tls.crt": "nodes.pem", "tls.key": "nodes.key", "ca.crt": "ca.pem"}
    sources = [f"--from-file={key}={directory / 'certs' / name}" for key, name in files.items()]
    release.kubectl("create", "secret", "generic", "warren-tls", *sources)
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
