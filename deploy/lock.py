"""Renew requirements.lock and deploy/constraints.txt, and say what changed: `make lock`.

uv finds the newest versions that fit pyproject.toml and each other, for every Python and platform at once.
"""

import os
import re
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path

LOCK = Path("requirements.lock")
HEAD = """\
# The exact packages that `make install`, CI and the image install. `make lock` renews this file.

# What a node runs with, and what builds it:
"""
TOOLS = """
# Developers' tools:
"""
CONSTRAINTS = Path("deploy/constraints.txt")
CONSTRAINTS_HEAD = """\
# For `pip install -c`: the dependencies with which this version of Warren is tested. `make lock` renews this file.
"""


def main() -> None:
    """Both parts come from one solution, so that the developers test what the image runs."""
    project = tomllib.loads(Path("pyproject.toml").read_text())
    everything = solve(project, "--extra=dev", "--extra=test")
    with tempfile.NamedTemporaryFile("w", suffix=".txt") as solution:
        solution.write("\n".join(f"{name}=={version}" for name, version in versions(everything).items()))
        solution.flush()
        needed = solve(project, f"--constraints={solution.name}")
    names = versions(needed)
    tools = [entry for entry in entries(everything) if entry.split("==")[0] not in names]
    before = versions(LOCK.read_text()) if LOCK.exists() else {}
    LOCK.write_text(HEAD + needed + TOOLS + "".join(tools))
    # With the hashes, pip would demand one for Warren's wheel too.
    pins = [entry.partition(" \\\n")[0] + "\n" for entry in entries(needed)]
    CONSTRAINTS.write_text(CONSTRAINTS_HEAD + "".join(pins))
    after = versions(LOCK.read_text())
    for name in sorted(before | after):
        if before.get(name) != after.get(name):
            print(f"{name:24} {before.get(name, 'new'):14} -> {after.get(name, 'gone')}")
    print(f"{LOCK}: {len(after)} packages")


def solve(project: dict[str, dict[str, list[str]]], *options: str) -> str:
    """The packages that the project and its build need, with the hashes of all their files."""
    command = [sys.executable, "-m", "uv", "pip", "compile", "pyproject.toml", "-", "--quiet", "--universal"]
    command += ["--generate-hashes", "--no-header", "--no-annotate", "--no-emit-index-url", *options]
    command += [f"--python-version={project['project']['requires-python'].lstrip('>=')}"]
    build = "\n".join(project["build-system"]["requires"])
    return subprocess.run(
        command, env=environment(), input=build, stdout=subprocess.PIPE, text=True, check=True
    ).stdout


def environment() -> dict[str, str]:
    """Tell uv where pip is told to get packages; uv does not read that itself."""
    asked = [sys.executable, "-m", "pip", "config", "get", "global.index-url"]
    told = subprocess.run(asked, capture_output=True, text=True, check=False).stdout.strip()
    index = os.environ.get("PIP_INDEX_URL", told)
    return ({"UV_DEFAULT_INDEX": index} if index else {}) | os.environ


def entries(text: str) -> list[str]:
    """A package each, with its hashes."""
    return re.findall(r"^\S+==.*\n(?: .*\n)*", text, re.MULTILINE)


def versions(text: str) -> dict[str, str]:
    """Version by name."""
    return dict(re.findall(r"^(\S+)==(\S+)", text, re.MULTILINE))


if __name__ == "__main__":
    main()
