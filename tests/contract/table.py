"""The table of guarantees in the docs. It says what each protocol's client sees, and the tests expect just that."""

from functools import cache
from pathlib import Path

from tests.contract.driver import Dialect

PAGE = Path(__file__).parents[2] / "docs/reference/guarantees.md"
FIRST_PROTOCOL = 2
"""The columns before it have the situation and the guarantee."""


@cache
def rows() -> dict[str, dict[str, str]]:
    """The cells, by situation and column."""
    lines = [line for line in PAGE.read_text().splitlines() if line.startswith("| ")]
    head, *body = [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]
    return {row[0]: dict(list(zip(head, row, strict=True))[FIRST_PROTOCOL:]) for row in body}


def expected(situation: str, dialect: Dialect) -> str | None:
    """A cell is `USUAL`, or `USUAL; VARIANT: OTHER`. None: the docs do not know the protocol."""
    cell = rows()[situation].get(dialect.column)
    if cell is None:
        return None
    usual, *others = cell.split("; ")
    return dict(other.split(": ") for other in others).get(dialect.variant, usual)
