"""Helm: on the path, beside the Kubernetes of the tests, or where `go install` puts it."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from integration.kubernetes.programs import CACHE

CHART = Path(__file__).parents[2] / "deploy/helm/warren"
IN_MEMORY = Path("/dev/shm")
SHORT_RUN = {"GOMAXPROCS": "1", "GOGC": "off", "GOMEMLIMIT": "512MiB"}
"""Go's collector and its idle threads would take a fifth of Helm's processor time."""


def find_helm() -> str | None:
    go_bin = os.environ.get("GOBIN") or str(Path(os.environ.get("GOPATH", Path.home() / "go")) / "bin")
    return shutil.which("helm") or shutil.which("helm", path=f"{CACHE / 'bin'}{os.pathsep}{go_bin}")


HELM = find_helm()
needs_helm = pytest.mark.skipif(HELM is None and not os.environ.get("CI"), reason="helm is not installed")


def run_helm(*arguments: str) -> subprocess.CompletedProcess[str]:
    assert HELM is not None, "helm is not installed"
    # Each API server has a new port, so Helm would write and sync a new discovery cache in the home directory.
    with tempfile.TemporaryDirectory(dir=IN_MEMORY if IN_MEMORY.is_dir() else None) as cache:
        environment = os.environ | SHORT_RUN | {"KUBECACHEDIR": cache}
        return subprocess.run(
            [HELM, *arguments], env=environment, capture_output=True, text=True, timeout=60, check=False
        )


def helm(*arguments: str) -> str:
    """Run it, and return what it says."""
    result = run_helm(*arguments)
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout


def refusal(*arguments: str) -> str:
    """Run what must fail, and return why it does."""
    result = run_helm(*arguments)
    assert result.returncode != 0, result.stdout
    return result.stderr
