"""The tables of guarantees in the docs. They say what each protocol's client sees, and the tests expect just that."""

from functools import cache
from pathlib import Path

from tests.contract.driver import Dialect

PAGE = Path(__file__).parents[2] / "docs/reference/guarantees.md"
TABLES_HEADING = "## How to read the tables"
"""The tables by protocol follow it."""


@cache
def rows() -> dict[str, dict[str, str]]:
    """The cells, by situation and column."""
    found = {}
    for table in PAGE.read_text().split(TABLES_HEADING)[1].split("\n\n"):
        lines = [line for line in table.splitlines() if line.startswith("| ")]
        cells = [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]
        for situation, *seen in cells[1:]:
            found[situation] = dict(zip(cells[0][1:], seen, strict=True))
    return found


def expected(situation: str, dialect: Dialect) -> str | None:
    """A cell is `USUAL`, or `USUAL; VARIANT: OTHER`. None: the docs do not know the protocol."""
    cell = rows()[situation].get(dialect.column)
    if cell is None:
        return None
    usual, *others = cell.split("; ")
    return dict(other.split(": ") for other in others).get(dialect.variant, usual)
