"""The machine and the versions on which figures were measured."""

import importlib.metadata
import os
import platform
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import node

ROOT = Path(__file__).parent.parent
PRODUCT = ("node", "cluster")
LIBRARIES = ("grpcio", "lmdb", "uvloop")


def describe(baseline: Path | None = None) -> dict[str, str | int | float | bool]:
    """Commit, machine and versions.

    `product` is the last commit that changed the product, and `is_dirty` says that it has uncommitted changes.
    """
    return {
        "warren": node.__version__,
        "commit": _commit(ROOT),
        **({} if baseline is None else {"baseline": _commit(baseline)}),
        "product": _git("log", "-1", "--format=%h", "--abbrev=12", "--", *PRODUCT) or "unknown",
        "is_dirty": bool(_git("status", "--porcelain", "--untracked-files=no", "--", *PRODUCT)),
        "taken": datetime.now(UTC).strftime("%Y-%m-%d %H:%M UTC"),
        "processor": _processor(),
        "cores": os.cpu_count() or 0,
        "memory_gib": round(os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 2**30),
        "kernel": platform.release(),
        "python": platform.python_version(),
        "load_before": os.getloadavg()[0],
        **{name: importlib.metadata.version(name) for name in LIBRARIES},
    }


def _commit(checkout: Path) -> str:
    return _git("-C", str(checkout), "rev-parse", "--short=12", "HEAD") or "unknown"


def _git(*arguments: str) -> str:
    try:
        done = subprocess.run(["git", *arguments], cwd=ROOT, capture_output=True, text=True, check=False)
    except OSError:
        return ""
    return done.stdout.strip()


def _processor() -> str:
    try:
        lines = Path("/proc/cpuinfo").read_text().splitlines()
    except OSError:
        return platform.processor()
    names = [line.partition(":")[2].strip() for line in lines if line.startswith("model name")]
    return names[0] if names else platform.machine()


def processor_ticks(stat: Path = Path("/proc/stat")) -> tuple[int, int]:
    """CPU ticks since boot: those stolen by the hypervisor, and all."""
    ticks = [int(field) for field in stat.read_text().split()[1:9]]
    return ticks[-1], sum(ticks)
