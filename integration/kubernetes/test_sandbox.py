"""A Kubernetes leaves nothing on the host, also when the tests are killed while its pods run."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from integration.harness import wait_for
from integration.kubernetes.cluster import WAIT_S_MAX
from integration.kubernetes.deployment import ROOT

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

SETTINGS = ("vm/overcommit_memory", "kernel/panic", "kernel/panic_on_oops", "net/netfilter/nf_conntrack_max")
PROGRAM = """
import sys
from integration.kubernetes import cluster, network, release
with cluster.running(network.IPV4) as kubernetes:
    installed = release.Release(kubernetes, "sales")
    installed.deploy()
    installed.wait_healthy()
    print(kubernetes.sandbox.directory, flush=True)
    sys.stdin.read()
"""


def settings() -> list[str]:
    return [Path("/proc/sys", name).read_text() for name in SETTINGS]


def traces(directory: Path) -> set[str]:
    """The kinds of things on the host that have the name of the sandbox. A process has it in its environment."""
    name = directory.name
    processes = subprocess.run(f"grep -ls {name} /proc/[0-9]*/environ", shell=True, capture_output=True)
    found = {
        "directory": directory.exists(),
        "cgroups": any(name in path for path, _, _ in os.walk("/sys/fs/cgroup")),
        "processes": processes.stdout,
        "mounts": name in Path("/proc/mounts").read_text(),
    }
    return {kind for kind, is_there in found.items() if is_there}


def test_nothing_is_left_after_a_kill() -> None:
    before = settings()
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM], cwd=ROOT, process_group=0, text=True, **pipes
    ) as tests:
        directory = Path(tests.stdout.readline().strip())
        assert traces(directory) == {"directory", "cgroups", "processes"}
        os.killpg(tests.pid, signal.SIGKILL)
    assert wait_for(lambda: not traces(directory), WAIT_S_MAX), traces(directory)
    assert settings() == before
