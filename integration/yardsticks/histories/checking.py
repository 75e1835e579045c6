"""Builds the program in checker/, and runs it on a history."""

import shutil
import subprocess
from pathlib import Path

from integration.yardsticks.command import ROOT, SetupError

SOURCE = Path(__file__).parent / "checker"
PROGRAM = ROOT / "build" / "histories-checker"
CHECK_S_MAX = 300
"""It only ends a search that would take for ever. Other runs may share the machine."""


def build_checker() -> None:
    """The first build downloads Porcupine, so it cannot run in the sandbox."""
    if not shutil.which("go"):
        raise SetupError("the program `go` is missing: install Go 1.27 or later")
    done = subprocess.run(
        ["go", "build", "-buildvcs=false", "-o", PROGRAM, "."], cwd=SOURCE, capture_output=True, text=True
    )
    if done.returncode != 0:
        raise SetupError(f"Go cannot build the checker: {' '.join(done.stderr.split())}")


def check(path: Path) -> tuple[str, str]:
    """Returns "ok", "timeout" or "violation", and for a violation the first answer that no order explains."""
    done = subprocess.run([PROGRAM, f"-timeout={CHECK_S_MAX}s", path], capture_output=True, text=True)
    if done.returncode != 0:
        raise SetupError(f"the checker has failed on {path}: {done.stderr}")
    verdict, _, answer = done.stdout.strip().partition(" ")
    return verdict, answer
