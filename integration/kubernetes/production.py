"""A Kubernetes that has what the chart's production values need."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.kubernetes import cluster, network
from integration.kubernetes.cluster import Kubernetes
from integration.kubernetes.release import FULL_NAME, Release
from integration.kubernetes.scenes import CLAIM, create_tls_secret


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
