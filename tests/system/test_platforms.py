"""On macOS and Windows, Warren installs and says in one line to use the container."""

import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement

ROOT = Path(__file__).parents[2]
LINUX_ONLY = [
    "aiohttp",
    "cryptography",
    "cramjam",
    "deflate",
    "google",
    "grpc",
    "jwt",
    "lmdb",
    "prometheus_client",
    "uvloop",
    "websockets",
    "xxhash",
]


def run_on(system: str, missing: list[str], *arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `warren` as on another system. The libraries are imported before, because they ask for the system too."""
    program = (
        "import sys, urllib.request, pydantic.main;"
        f"sys.platform = {system!r}; sys.modules.update(dict.fromkeys({missing!r}));"
        "from node.__main__ import main; sys.exit(main())"
    )
    return subprocess.run([sys.executable, "-c", program, *arguments], capture_output=True, text=True)


@pytest.mark.parametrize(
    ("system", "name", "missing", "command"),
    [
        pytest.param("darwin", "macOS", [], "dev", marks=pytest.mark.long),
        ("darwin", "macOS", [], "serve"),
        ("win32", "Windows", ["fcntl"], "dev"),
    ],
)
def test_node_says_to_use_the_container(system: str, name: str, missing: list[str], command: str) -> None:
    done = run_on(system, LINUX_ONLY + missing, command)
    (line,) = done.stderr.splitlines()
    assert line.startswith(f"warren: a node needs Linux; on {name}, use the container: docker run")
    assert done.returncode == 1


def test_commands_that_call_a_node_need_no_library_of_linux() -> None:
    done = run_on("darwin", LINUX_ONLY, "--help")  # it loads every command
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize(
    ("system", "machine"), [("win32", "AMD64"), ("win32", "ARM64"), ("darwin", "x86_64")]
)
def test_only_portable_packages_are_installed_elsewhere(system: str, machine: str) -> None:
    """uvloop, for one, refuses to be built on Windows: pip would fail before Warren could say anything."""
    dependencies = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["dependencies"]
    there = {"sys_platform": system, "platform_machine": machine}
    installed = [
        each.name for each in map(Requirement, dependencies) if not each.marker or each.marker.evaluate(there)
    ]
    assert {"cryptography", "grpcio", "lmdb", "uvloop"} & set(installed) == set()
