"""The real programs of earlier releases, taken from the history of this repository.

A release runs from its sources with the packages of the present environment. Its extensions are not built, so it uses
its reference codec, which makes the same bytes.
"""

import compileall
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
RELEASES = {
    "0.1.0": "2e7c351aecb10ef4cbed6d60375203351477ee8f",
    "0.3.0": "b6f3c69abf0faedb6c8d7ce078fedab0b79178f8",
    "0.4.0": "8a3c123e0e7c6ea0cf45f0ca8b8db3259d352eee",
    "0.5.0": "c31674a66a360aae37210b241a32bb5c0a319f67",
    "1.0.0": "3afb536a51bb23718bc1788b55000d670060592c",
    "1.1.0": "2e8681c4620a1861a442f6a07a9b596e7f1a55c4",
    "1.2.0": "111f4840fbaf6d07412975a3895eb90f9018653f",
    "1.3.0": "8375b0b644939322044ee9f74a0e93ab51ba094c",
}
"""The commit of each release, oldest first."""
NEWEST = list(RELEASES)[-1]
PACKAGES = ("node", "cluster")
COMMAND_S_MAX = 120
_ADD_MEMFD = "os.memfd_create = lambda name: ctypes.CDLL(None).memfd_create(name.encode(), 1)"
"""Releases 0.4 and 0.5 need it for TLS, and a Python that was built for an old glibc lacks it. 1 is MFD_CLOEXEC."""


class NoHistory(Exception):
    """This copy of the repository lacks the commit of a release."""


def check_out(release: str, directory: Path, parts: Sequence[str] = PACKAGES) -> Path:
    """Write these folders of a release into a directory, and return it. Raises NoHistory."""
    command = ["git", "-C", str(ROOT), "archive", RELEASES[release], *parts]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        raise NoHistory(
            f"the commit of release {release} is not in this clone: run `git fetch --unshallow`"
        ) from error
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)
    compileall.compile_dir(directory, quiet=1)  # with PYTHONDONTWRITEBYTECODE, each start would do it again
    return directory


def check_out_or_skip(release: str, directory: Path, parts: Sequence[str] = PACKAGES) -> Path:
    """For a test. Without the history it is skipped; it fails if TEST_HISTORY=required, as in `make test-long`."""
    try:
        return check_out(release, directory, parts)
    except NoHistory as error:
        if os.environ.get("TEST_HISTORY") == "required":
            raise
        pytest.skip(str(error))


def program(sources: Path) -> tuple[str, ...]:
    """The arguments with which Python runs the command `warren` of these sources."""
    run = f"sys.path.insert(0, {str(sources)!r}); runpy.run_module('node', run_name='__main__')"
    return "-c", f"import ctypes, os, runpy, sys; {_ADD_MEMFD}; {run}"


def succeed(program: tuple[str, ...], *arguments: object) -> str:
    """Run a command of `warren` with this program, and return what it prints."""
    command = [sys.executable, "-P", *program, *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S_MAX, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
