"""Several workers run each test once, after one collection, and no failure is lost on the way."""

import os
import re
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).parents[1]
FILES = {
    "test_plain.py": """
import pytest

open("imports", "a").write("x")
ran = []

@pytest.fixture
def untidy():
    yield
    raise OSError("left behind")

@pytest.mark.parametrize("number", range(3))
def test_shares_its_process(number):
    assert len(ran) == number
    ran.append(number)

def test_fails():
    print("its own output")
    assert 1 + 1 == 3

def test_fails_in_teardown(untidy): pass
def test_is_skipped(): pytest.skip()
""",
    "test_dying.py": """
import os

def test_dies(): os._exit(7)
def test_after_the_death(): print("not that of another test")
""",
}


def test_each_test_has_its_own_result(tmp_path):
    for name, text in (FILES | {"pytest.ini": ""}).items():
        (tmp_path / name).write_text(text)
    variables = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "tests.workers", "--workers=2", "-rfE"]
    done = subprocess.run(command, cwd=tmp_path, env=variables, capture_output=True, text=True)
    assert done.returncode == 1
    assert "2 failed, 5 passed, 1 skipped, 1 error" in done.stdout
    failed = re.findall(r"(?m)^(?:FAILED|ERROR) \S+::(\w+)", done.stdout)
    assert sorted(failed) == ["test_dies", "test_fails", "test_fails_in_teardown"]
    assert "with the exit code 7" in done.stdout
    assert "\nits own output\n" in done.stdout
    assert "not that of another test" not in done.stdout
    assert (tmp_path / "imports").read_text() == "x"
