"""Code outside `apply` names a capability, not a release. See docs/internals/versioning.md."""

import ast
import re
from collections.abc import Mapping
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TABLES = ("node/broker/version.py", "cluster/replication/version.py")
STATE_MACHINES = "node/broker/"
RELEASE = re.compile(r"RELEASE_\d+_\d+")
CAPABILITY_ROW = re.compile(r"(?m)^ *([A-Z0-9_]+) = (?:Behaviour|RELEASE_)")


@pytest.fixture(scope="module")
def product() -> dict[str, str]:
    files = [file for folder in ("node", "cluster") for file in (ROOT / folder).rglob("*.py")]
    return {str(file.relative_to(ROOT)): file.read_text() for file in sorted(files)}


def misplaced_releases(sources: Mapping[str, str]) -> list[str]:
    return [
        f"{path}: {release}"
        for path, text in sources.items()
        if path not in TABLES
        for release in RELEASE.findall(outside_apply(path, text))
    ]


def outside_apply(path: str, text: str) -> str:
    """Beside the state machines are functions that tell a sender which version it needs. They return a `Behaviour`."""
    if not path.startswith(STATE_MACHINES):
        return text
    if "-> Behaviour" not in text:
        return ""
    return "\n".join(
        ast.unparse(each)
        for each in ast.walk(ast.parse(text))
        if isinstance(each, ast.FunctionDef) and each.returns and ast.unparse(each.returns) == "Behaviour"
    )


def unused_capabilities(sources: Mapping[str, str]) -> list[str]:
    of_node, of_cluster = [CAPABILITY_ROW.findall(sources[path]) for path in TABLES]
    users = "\n".join(text for path, text in sources.items() if path not in TABLES)
    return [
        name
        for name in (*[f"Capability.{each}" for each in of_node], *of_cluster)
        if not re.search(rf"{name}\b", users)
    ]


def test_only_apply_names_a_release(product: dict[str, str]) -> None:
    assert misplaced_releases(product) == [], "name a `Capability` of node/broker/version.py"


def test_each_capability_is_used(product: dict[str, str]) -> None:
    assert unused_capabilities(product) == []


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("node/session/new.py", "node.has_version(group, Behaviour.RELEASE_1_0)"),
        ("cluster/new.py", "from cluster.replication.version import RELEASE_1_0"),
        ("node/broker/new.py", "def needed() -> Behaviour: return Behaviour.RELEASE_1_0"),
    ],
)
def test_a_misplaced_release_is_found(path: str, text: str) -> None:
    assert misplaced_releases({path: text}) == [f"{path}: RELEASE_1_0"]


def test_an_unused_capability_is_found() -> None:
    tables = {TABLES[0]: "    CUPS = Behaviour.RELEASE_1_0", TABLES[1]: "POTS = RELEASE_1_0"}
    assert unused_capabilities(tables) == ["Capability.CUPS", "POTS"]
