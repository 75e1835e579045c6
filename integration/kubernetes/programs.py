"""The programs of Kubernetes: on the PATH, or installed from conda-forge into a cache.

`python3.15 integration/kubernetes/programs.py` prints their directories, as a part of a PATH. It needs only the
standard library, so that CI can run it before anything else is installed.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from pathlib import Path

VERSION = "1.34"
PACKAGES = (
    f"kubernetes-server={VERSION}",
    f"kubernetes-client={VERSION}",
    "kubernetes-helm=4",
    "etcd",
    "coredns",
)
PROGRAMS = (
    "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet", "kubectl",
    "etcd", "coredns", "helm",
)  # fmt: skip
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "warren", f"kubernetes-{VERSION}")
CNI = Path("/usr/lib/cni")
SYSTEM = {
    "docker": "docker.io",
    "containerd": "containerd",
    "ctr": "containerd",
    "runc": "runc",
    str(CNI / "bridge"): "containernetworking-plugins",
    "iptables": "iptables",
    "conntrack": "conntrack",
    "ip": "iproute2",
    "unshare": "util-linux",
    "curl": "curl",
}
"""Program to the package of Debian that has it."""


class Missing(Exception):
    """This machine cannot run a Kubernetes. The text is one line that says what to do."""


def check_system() -> None:
    """Raises Missing if this user or this machine cannot run containers in namespaces."""
    if os.geteuid() != 0:
        raise Missing("Kubernetes needs root, to make namespaces and cgroups")
    if packages := sorted({package for program, package in SYSTEM.items() if not shutil.which(program)}):
        raise Missing(f"Kubernetes needs more packages: apt-get install {' '.join(packages)}")


def find_or_install() -> str:
    """The directories that have all of PROGRAMS, as a part of a PATH."""
    found = {program: shutil.which(program) for program in PROGRAMS}
    if all(found.values()):
        return os.pathsep.join(dict.fromkeys(os.path.dirname(path) for path in found.values() if path))
    CACHE.parent.mkdir(parents=True, exist_ok=True)
    with (CACHE.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (CACHE / "complete").exists():
            _install([program for program, path in found.items() if not path])
    return str(CACHE / "bin")


def _install(missing: list[str]) -> None:
    if not shutil.which("micromamba"):
        raise Missing(f"put {', '.join(missing)} on the PATH, or micromamba, which then installs them")
    shutil.rmtree(CACHE, ignore_errors=True)  # what an interrupted installation left
    options = ("--yes", "--quiet", "--prefix", str(CACHE), "--override-channels", "--channel", "conda-forge")
    result = subprocess.run(["micromamba", "create", *options, *PACKAGES], capture_output=True, text=True)
    if result.returncode != 0:
        reason = " ".join((result.stdout + result.stderr).split())[-300:]
        raise Missing(f"micromamba could not install {' '.join(PACKAGES)}: {reason}")
    (CACHE / "complete").touch()


if __name__ == "__main__":
    try:
        print(find_or_install())
    except Missing as error:
        sys.exit(str(error))
