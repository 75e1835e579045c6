"""The guest's kernel: user-mode Linux, from the PATH or else from the distribution's package, which needs no root."""

import os
import shutil
import subprocess
import tempfile
from pathlib import Path

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "warren", "user-mode-linux")
PROGRAM = "linux.uml"
PACKAGE = "user-mode-linux"
DOWNLOAD_S_MAX = 600


class NoGuest(Exception):
    """This machine cannot run a guest."""


def find_kernel() -> str:
    """The first call on a machine may download it."""
    if found := shutil.which(PROGRAM) or shutil.which(PROGRAM, path=CACHE):
        return found
    try:
        _download()
    except (OSError, subprocess.SubprocessError) as error:
        raise NoGuest(
            f"this needs a cgroup v2 that it may write to, or {PROGRAM} of the package {PACKAGE}: {error}"
        ) from error
    return str(CACHE / PROGRAM)


def _download() -> None:
    """The machine's lists of packages may be old or absent, and only root can renew them. So apt gets its own."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as name:
        work = Path(name)
        (work / "lists" / "partial").mkdir(parents=True)

        def run(*command: str | Path) -> None:
            subprocess.run(command, cwd=work, check=True, stdout=subprocess.DEVNULL, timeout=DOWNLOAD_S_MAX)

        apt = ("apt-get", "-qq", f"-oDir::State::Lists={work}/lists", f"-oDir::Cache={work}")
        run(*apt, "update")
        run(*apt, "download", PACKAGE)
        run("dpkg-deb", "--extract", *work.glob("*.deb"), work)
        (work / "usr" / "bin" / PROGRAM).replace(CACHE / PROGRAM)
