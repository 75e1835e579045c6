"""The sample of a test's combinations has each value of each parameter, and the whole sweep has all."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import pytest

@pytest.fixture(params=["x", "y", pytest.param("z", marks=pytest.mark.long)])
def letter(): ...

@pytest.mark.each_choice
@pytest.mark.parametrize(("a", "b"), [(0, 0), (0, 1), (1, 0), (1, 1)])
def test_sampled(letter, a, b): ...

@pytest.mark.rotates("letter", 1)
class TestRotation:
    def test_turn_1(self, letter): ...
    def test_turn_2(self, letter): ...
    def test_turn_3(self, letter): ...
"""
ROWS = ["0-0", "0-1", "1-0", "1-1"]


@pytest.mark.parametrize(
    ("is_whole", "expected"),
    [
        (False, ["x-0-0", "x-1-0", "y-0-1", "y-1-1"]),
        (True, [f"{letter}-{row}" for letter in "xy" for row in ROWS]),
    ],
)
def test_a_sample_keeps_each_row_and_each_value(tmp_path: Path, is_whole: bool, expected: list[str]) -> None:
    (tmp_path / "test_it.py").write_text(TESTS)
    command = [
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "tests.conftest",
        "--collect-only",
        "-q",
        "-m",
        "not long",
    ]
    environment = os.environ | {"TEST_SWEEPS": "1" * is_whole, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    listed = subprocess.check_output(
        [*command, tmp_path], cwd=Path(__file__).parents[1], env=environment, text=True
    )
    assert re.findall(r"test_sampled\[(.*)]", listed) == expected
    assert "".join(re.findall(r"test_turn_.\[(.)]", listed)) == ("xyxyxy" if is_whole else "xyx")
