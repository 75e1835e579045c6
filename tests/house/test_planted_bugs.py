"""Planted bugs (`make mutants`) use public names only, and each of them can still be planted.

So private names of the code can change freely. If a planted bug needs a public name that is gone, a test here fails
within seconds. The hunt for planted bugs takes minutes.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.sim.hunt import MUTANTS, PLANTED, has_feature

ROOT = Path(__file__).parents[2]
PRIVATE = re.compile(r"(?:[\w.]*\.)?_[A-Za-z]\w*")
NAMED_TUPLES = {"_asdict", "_fields", "_make", "_replace"}


def _names(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """Names of other modules, and strings that may be such; with their lines."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute):
            yield node.lineno, node.attr
        elif isinstance(node, ast.ImportFrom):
            yield from ((node.lineno, each.name) for each in node.names)
        elif isinstance(node, ast.Constant) and isinstance(node.value, str):
            yield node.lineno, node.value


def private_names(source: str) -> list[tuple[int, str]]:
    """The private names of other modules that a module uses, by line."""
    found = _names(ast.parse(source))
    return sorted(
        (line, name) for line, name in found if PRIVATE.fullmatch(name) and name not in NAMED_TUPLES
    )


@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("log._writes", ["_writes"]),
        ('patch.setattr(Group, "_save", save)', ["_save"]),
        (
            'patch.setattr("cluster.replication.group.Group._save", save)',
            ["cluster.replication.group.Group._save"],
        ),
        ("from node.broker.queues.handlers.admission import _note", ["_note"]),
        ('after(patch, Raft, "__init__", _own)', []),
        ("meta._replace(term=0).last_term", []),
    ],
)
def test_private_names_are_recognised(source: str, names: list[str]) -> None:
    assert [name for _, name in private_names(source)] == names


def test_planted_bugs_use_public_names_only() -> None:
    """A bug needs a decision to get wrong: give that decision a public name, and plant the bug there."""
    files = [*ROOT.glob("tests/**/*mutants.py"), *ROOT.glob("tests/sim/mutants/*.py")]
    used = {str(file.relative_to(ROOT)): private_names(file.read_text()) for file in files}
    assert {file: names for file, names in used.items() if names} == {}


@pytest.mark.parametrize(("where", "number", "name"), PLANTED, ids=[name for _, _, name in PLANTED])
def test_a_planted_bug_finds_what_it_replaces(where: str, number: int, name: str) -> None:
    with pytest.MonkeyPatch.context() as patch:
        MUTANTS[where][number][0](patch)


def test_known_seeds_have_the_features_of_their_bugs() -> None:
    assert [bug.__name__ for bug, seed in MUTANTS["cluster"] if seed and not has_feature(bug, seed)] == []
