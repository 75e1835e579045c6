"""The sizes, bounds and steps that several scenes on Kubernetes share."""

import contextlib
import subprocess
import sys
import time
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from integration.kubernetes import cluster, network
from integration.kubernetes.cluster import Json, Kubernetes
from integration.kubernetes.deployment import Deployment
from integration.kubernetes.programs import Missing
from integration.kubernetes.release import FULL_NAME, Release

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NAME}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
SMALL = "--set=cluster.shards=6,resources.requests.cpu=50m"
ZONE = "topology.kubernetes.io/zone"
SILENCE_S_MAX = 15
"""The promise to clients when a pod or a link is cut off: they get an answer or a close within this time."""
CUT_S = 20
"""A cut lasts longer than that, so that its end cannot be what keeps the promise."""


@contextlib.contextmanager
def running_or_exit(addresses: network.Addresses, **options: Any) -> Iterator[Kubernetes]:
    """`options` are those of `cluster.running`."""
    try:
        with cluster.running(addresses, **options) as running:
            yield running
    except Missing as error:
        pytest.exit(str(error), returncode=1)


@contextlib.contextmanager
def new_release(kubernetes: Kubernetes) -> Iterator[Release]:
    """A namespace without the chart. Its pods end with the block, and so do the zones of the machines."""
    release = Release(kubernetes, f"test-{uuid.uuid4().hex[:8]}")
    yield release
    release.kubectl("delete", "statefulsets,cronjobs,jobs", "--all")
    kubernetes.kubectl("label", "nodes", "--all", f"{ZONE}-")


def give_zones(kubernetes: Kubernetes) -> None:
    for machine in network.MACHINES:
        kubernetes.kubectl("label", "node", machine, f"{ZONE}=zone-{machine}")


def create_tls_secret(release: Deployment, name: str, hosts: Sequence[str], directory: Path) -> None:
    """With a new CA, and a certificate for these hosts."""
    command = [sys.executable, "-m", "node", "certs", "nodes", f"--hosts={','.join(hosts)}"]
    subprocess.run(command, cwd=directory, check=True)
    files = {"tls.crt": "nodes.pem", "tls.key": "nodes.key", "ca.crt": "ca.pem"}
    sources = [f"--from-file={key}={directory / 'certs' / file}" for key, file in files.items()]
    release.kubectl("create", "secret", "generic", name, *sources)


def create_claim(release: Release, name: str) -> None:
    claim = CLAIM.replace("NAME", name)
    release.kubernetes.kubectl("create", f"--namespace={release.namespace}", "--filename=-", stdin=claim)


def prepare_for_production(release: Release, directory: Path) -> None:
    """What the chart's values for production ask for."""
    namespace = release.namespace
    names = f"{FULL_NAME}.{namespace}.svc", f"*.{FULL_NAME}-nodes.{namespace}.svc.cluster.local"
    create_tls_secret(release, "warren-tls", names, directory)
    create_claim(release, "warren-backups")
    give_zones(release.kubernetes)


def scale(release: Release, count: int, *arguments: str) -> None:
    started = time.monotonic()
    release.deploy("--reuse-values", f"--set=replicaCount={count}", *arguments)
    release.wait_healthy()
    assert sorted(release.members()) == [f"{FULL_NAME}-{number}" for number in range(count)]
    print(f"\nreplicaCount={count}: {time.monotonic() - started:.0f} s", end="")


def await_job(release: Release, name: str) -> None:
    def has_succeeded() -> bool:
        status = release.get("jobs", name)["status"]
        assert not status.get("failed"), release.kubectl("logs", f"job/{name}")
        return bool(status.get("succeeded"))

    release.kubernetes.wait_until(f"the Job {name} has ended", has_succeeded)


def back_up(release: Release) -> None:
    """Run the Job of the chart's CronJob now."""
    release.kubectl("create", "job", f"--from=cronjob/{FULL_NAME}-backup", "first-backup")
    await_job(release, "first-backup")


def restarts(pod: Json) -> int:
    return pod["status"]["containerStatuses"][0]["restartCount"]
