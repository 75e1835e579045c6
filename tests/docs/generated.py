"""Compares generated text with its file. With `--rewrite`, as in `make reference`, it replaces the file first."""

from collections.abc import Iterable
from pathlib import Path

import pytest

REFERENCE = Path(__file__).parents[2] / "docs/reference"
MARKER = "<!-- The rest of this page is generated from the code by `make reference`. -->\n"


def check(request: pytest.FixtureRequest, name: str, lines: Iterable[str]) -> None:
    """These lines follow the marker in a page of the reference."""
    page = REFERENCE / name
    introduction, _ = page.read_text().split(MARKER)
    check_file(request, page, introduction + MARKER + "".join(f"{line}\n" for line in lines))


def check_file(request: pytest.FixtureRequest, page: Path, expected: str) -> None:
    if request.config.getoption("--rewrite", default=False):
        page.write_text(expected)
    assert page.read_text().splitlines() == expected.splitlines(), "run `make reference`"
