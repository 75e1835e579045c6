"""Tests get their helpers from support modules, and the parts of a node from accessors."""

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).parents[2]


class Rule(NamedTuple):
    """No module of these folders matches the pattern. The samples in `offences` do, and `allowed` does not."""

    folders: tuple[str, ...]
    pattern: str
    remedy: str
    exempt: tuple[str, ...]
    offences: tuple[str, ...]
    allowed: str


RULES = {
    "no helpers from tests": Rule(
        folders=("tests", "integration", "bench"),
        pattern=r"(?:tests|integration)[\w.]*(?:\.| import (?:\([^)]*?|[\w, ]*?)\b)test_\w+",
        remedy="move the helper into a support module",
        exempt=(
            "tests/session/test_remote_shards.py",
        ),  # it runs other files' tests again, without a replica
        offences=(
            "from tests.net.test_listener import Server",
            "import integration.tools.test_dev",
            "from tests.net import loops, test_listener as other",
            "from tests.net import (\n    loops,\n    test_listener,\n)",
            'monkeypatch.setattr("tests.net.test_listener.Server", None)',
        ),
        allowed="from tests.net import latest_loop\nfrom aiohttp.test_utils import TestServer",
    ),
    "parts of a node by accessors": Rule(
        folders=("tests",),
        pattern=r"frontend\.context\b|(?:core|cores\[.*\]|process)\.host\b",
        remedy="use an accessor of tests/node/parts.py",
        exempt=(
            "tests/node/parts.py",
            "tests/sim/mutants/",  # a planted bug takes the place of the product's code
            "tests/house/",  # its rules name what they forbid
        ),
        offences=("broker.frontend.context.requests", "api.core.host", "cluster.cores[nodes[0]].host.groups"),
        allowed="host_of(core).clock, uri.host",
    ),
    "benchmark below the integration tests": Rule(
        folders=("bench",),
        pattern=r"(?:from|import) integration\b",
        remedy="integration/ imports from bench/, so keep what both need in bench/",
        exempt=(),
        offences=("from integration.harness import HOST", "import integration.harness"),
        allowed="from bench.clusters import Warren",
    ),
}


@pytest.mark.parametrize("rule", RULES.values(), ids=RULES)
def test_rule_holds(rule: Rule) -> None:
    assert find_offences(rule, ROOT) == [], rule.remedy


@pytest.mark.parametrize("rule", RULES.values(), ids=RULES)
def test_rule_finds_each_offence_and_nothing_else(rule: Rule, tmp_path: Path) -> None:
    folder = tmp_path / rule.folders[-1] / "inner"
    folder.mkdir(parents=True)
    for number, text in enumerate((*rule.offences, rule.allowed)):
        (folder / f"{number}.py").write_text(text)
    found = [int(Path(name).stem) for name, _ in find_offences(rule, tmp_path)]
    assert found == list(range(len(rule.offences)))


def find_offences(rule: Rule, root: Path) -> list[tuple[str, str]]:
    return [
        (name, match)
        for folder in rule.folders
        for name, text in read_modules(root, folder).items()
        if not name.startswith(rule.exempt)
        for match in re.findall(rule.pattern, text)
    ]


@cache
def read_modules(root: Path, folder: str) -> dict[str, str]:
    return {
        str(file.relative_to(root)): file.read_text()
        for file in sorted((root / folder).rglob("*.py"))
        if "node_modules" not in file.parts and file != Path(__file__)
    }
