"""The page of limits says what the code does."""

import importlib
import re
from pathlib import Path

import pytest

from node import limits

PAGE = (Path(__file__).parents[2] / "docs/reference/limits.md").read_text()
ROWS = re.findall(r"(?m)^\|[^|]+\| ([\d,]+)[^|]*\|[^|]+\| `([\w.]+)\.(\w+)` \|$", PAGE)
NOT_OF_REQUESTS = {
    "MESSAGE_SIZE_BYTES_MAX", "SUBMITTED_BYTES_MAX", "HEARTBEATS_MISSED_MAX",
}  # fmt: skip
"""Bounds of settings, buffers and timers."""


@pytest.mark.parametrize(("stated", "module", "name"), ROWS)
def test_row_has_the_value_of_its_constant(stated: str, module: str, name: str) -> None:
    assert int(stated.replace(",", "")) == getattr(importlib.import_module(f"node.{module}"), name)


def test_every_row_is_compared() -> None:
    assert len(ROWS) == len(re.findall(r"(?m)_MAX\w*` \|$", PAGE))


def test_page_leaves_no_limit_out() -> None:
    stated = {name for _, module, name in ROWS if module == "limits"}
    assert {name for name in vars(limits) if name.endswith("_MAX")} - stated == NOT_OF_REQUESTS
