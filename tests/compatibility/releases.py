"""The real programs of earlier releases, taken from the history of this repository.

A release runs from its sources with the packages of the present environment. Its extensions are not built, so it uses
its reference codec, which makes the same bytes.
"""

import compileall
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from integration.fork_server import Release

ROOT = Path(__file__).parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "warren", "releases")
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
    for part in parts:
        if part in PACKAGES:
            shutil.copytree(_compiled(release) / part, directory / part, dirs_exist_ok=True)
        else:
            _unpack(release, directory, [part])
    return directory


def check_out_or_skip(release: str, directory: Path, parts: Sequence[str] = PACKAGES) -> Path:
    with _skipping_without_history():
        return check_out(release, directory, parts)


def program_or_skip(release: str) -> Release:
    """For a test that leaves the sources as they are."""
    with _skipping_without_history():
        return program(_compiled(release))


@contextlib.contextmanager
def _skipping_without_history() -> Iterator[None]:
    """The test fails instead if TEST_HISTORY=required, as in `make test-long`."""
    try:
        yield
    except NoHistory as error:
        if os.environ.get("TEST_HISTORY") == "required":
            raise
        pytest.skip(str(error))


def _compiled(release: str) -> Path:
    """The packages of a release. They take seconds to compile, so all tests of a machine share them."""
    sources = CACHE / f"{RELEASES[release]}-{sys.implementation.cache_tag}"
    if not sources.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as name:
            _unpack(release, draft := Path(name, "draft"), PACKAGES)
            compileall.compile_dir(draft, quiet=1)
            with contextlib.suppress(OSError):  # another process was faster
                draft.rename(sources)
    return sources


def _unpack(release: str, directory: Path, parts: Sequence[str]) -> None:
    command = ["git", "-C", str(ROOT), "archive", RELEASES[release], *parts]
    try:
        archive = subprocess.run(command, capture_output=True, check=True).stdout
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        raise NoHistory(
            f"the commit of release {release} is not in this clone: run `git fetch --unshallow`"
        ) from error
    directory.mkdir(parents=True, exist_ok=True)
    subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True)


def program(sources: Path) -> Release:
    """The arguments with which Python runs the command `warren` of these sources."""
    return Release(f"import ctypes, os, sys; {_ADD_MEMFD}; sys.path.insert(0, {str(sources)!r})")


def succeed(program: tuple[str, ...], *arguments: object) -> str:
    """Run a command of `warren` with this program, and return what it prints."""
    command = [sys.executable, "-P", *program, *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S_MAX, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
