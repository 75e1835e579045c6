"""The gate goes on where it stopped, but only on the same sources."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
TESTS = """
import os, pytest

@pytest.fixture
def untidy():
    yield
    assert os.environ["MENDED"]

def test_passes(): pass
def test_fails(): assert os.environ["MENDED"]
def test_fails_in_teardown(untidy): pass
def test_is_skipped(): os.environ["MENDED"] or pytest.skip()
"""
ALL = {"test_passes", "test_fails", "test_fails_in_teardown", "test_is_skipped"}


@pytest.fixture
def project(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/test_it.py").write_text(TESTS)
    (tmp_path / ".gitignore").write_text("build\n.venv\n__pycache__\n")
    (tmp_path / "pytest.ini").touch()
    author = ["-c", "user.name=test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for arguments in (["init", "-q"], ["add", "."], [*author, "commit", "-qm", "first"]):
        subprocess.run(["git", *arguments], cwd=tmp_path, check=True)
    return tmp_path


def run(project, *options, mended=""):
    """The exit code, and the tests that ran."""
    variables = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-v", "-p", "tests.resume", "--gate-record=build/test.tsv", *options],
        cwd=project, env=variables | {"MENDED": mended}, capture_output=True, text=True,
    )  # fmt: skip
    return done.returncode, set(re.findall(r"test_it.py::(\w+)", done.stdout))


@pytest.mark.long
@pytest.mark.parametrize("options", [(), ("-p", "tests.workers", "--workers=2")], ids=["serial", "parallel"])
def test_only_what_has_not_passed_on_these_sources_runs(project, options):
    assert run(project, *options) == (1, ALL)
    assert run(project, *options, mended="1") == (0, ALL - {"test_passes"})
    assert run(project, *options) == (0, set())
    (project / "tests/test_it.py").write_text(f"{TESTS}# changed")
    assert run(project, *options, mended="1") == (0, ALL)
    (project / "new.py").touch()
    assert run(project, *options) == (1, ALL)


def test_all_tests_run_again_after_a_change_of_a_helper(project):
    assert run(project) == (1, ALL)
    (project / "tests/test_other.py").touch()
    assert run(project) == (1, ALL - {"test_passes"})
    (project / "tests/helper.py").touch()
    assert run(project) == (1, ALL)


def run_gate(project, *arguments, failing=""):
    """The exit code, and the targets that it has made. It finds no container engine, and installs nothing."""
    (made := project / ".venv/made").parent.mkdir(exist_ok=True)
    made.write_text("")
    programs = {
        "python": f'PYTHONPATH="{ROOT}" exec "{sys.executable}" "$@"',
        "make": f'echo "$2" >>"{made}"; test "$2" != "{failing}"',
        "docker": "false",
        "apt-get": "true",
        "python3": "true",
    }
    (folder := project / ".venv/bin").mkdir(exist_ok=True)
    for name, script in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    shutil.copytree(ROOT / ".ci", project / ".ci", dirs_exist_ok=True)
    variables = {"PATH": f"{folder}:{os.environ['PATH']}"}
    done = subprocess.run(
        ["bash", project / ".ci/run", *arguments], env=variables, capture_output=True, text=True
    )
    return done.returncode, [target for target in made.read_text().split() if target != "install"]


@pytest.mark.starts_early
def test_the_gate_runs_the_named_stages_and_resumes_only_on_the_same_files(project):
    assert run_gate(project, "chek") == (2, [])
    assert run_gate(project, "sim", "check", failing="check") == (1, ["check", "sim"])
    assert run_gate(project, "--resume", "sim", "check") == (0, ["check"])
    assert run_gate(project, "sim") == (0, ["sim"])
    (project / "README.md").touch()
    assert run_gate(project, "--resume", "check") == (0, ["check"])
