"""The sizes, bounds and steps that several scenes on Kubernetes share."""

import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from integration.kubernetes.cluster import Json
from integration.kubernetes.release import FULL_NAME, Release

CLAIM = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: backups}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
"""
SMALL = "--set=cluster.shards=6,resources.requests.cpu=50m"
SILENCE_S_MAX = 15
"""The promise to clients when a pod or a link is cut off: they get an answer or a close within this time."""
CUT_S = 20
"""A cut lasts longer than that, so that its end cannot be what keeps the promise."""


def create_tls_secret(release: Release, name: str, hosts: Sequence[str], directory: Path) -> None:
    """With a new CA, and a certificate for these hosts."""
    command = [sys.executable, "-m", "node", "certs", "nodes", f"--hosts={','.join(hosts)}"]
    subprocess.run(command, cwd=directory, check=True)
    files = {"tls.crt": "nodes.pem", "tls.key": "nodes.key", "ca.crt": "ca.pem"}
    sources = [f"--from-file={key}={directory / 'certs' / file}" for key, file in files.items()]
    release.kubectl("create", "secret", "generic", name, *sources)


def scale(release: Release, count: int, *arguments: str) -> None:
    started = time.monotonic()
    release.deploy("--reuse-values", f"--set=replicaCount={count}", *arguments)
    release.wait_healthy()
    assert sorted(release.members()) == [f"{FULL_NAME}-{number}" for number in range(count)]
    print(f"\nreplicaCount={count}: {time.monotonic() - started:.0f} s", end="")


def restarts(pod: Json) -> int:
    return pod["status"]["containerStatuses"][0]["restartCount"]
