"""Each `pip install` of a wheel in the manual gets one wheel, and the dependencies that were tested."""

import re
import subprocess
from pathlib import Path

import pytest

from node import __version__

ROOT = Path(__file__).parents[2]
PAGES = (ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md")))
CONSTRAINTS = f"warren-{__version__}-constraints.txt"


@pytest.mark.parametrize("machine", ["x86_64", "aarch64"])
def test_the_shell_finds_one_wheel_and_the_constraints(tmp_path: Path, machine: str) -> None:
    wheels = {
        each: f"warren_broker-{__version__}-cp315-cp315-manylinux2014_{each}.manylinux_2_17_{each}.whl"
        for each in ("x86_64", "aarch64")
    }
    for name in (*wheels.values(), CONSTRAINTS):
        (tmp_path / name).touch()
    (tmp_path / "dist").symlink_to(tmp_path)
    texts = [page.read_text().replace("\\\n", "") for page in PAGES]
    commands = [each for text in texts for each in re.findall(r"pip install (.*\.whl)", text)]
    assert commands
    for arguments in commands:
        script = f"uname() {{ echo {machine}; }}; echo {arguments}"
        words = subprocess.check_output(["sh", "-c", script], cwd=tmp_path, text=True).split()
        assert [Path(word).name for word in words] == ["-c", CONSTRAINTS, wheels[machine]]


def test_the_constraints_are_the_versions_of_the_lock() -> None:
    """`make lock` writes both files."""
    locked = (ROOT / "requirements.lock").read_text().partition("# Developers' tools")[0]
    pin = re.compile(r"(?m)^\S+==\S+")
    assert pin.findall((ROOT / "deploy/constraints.txt").read_text()) == pin.findall(locked)
