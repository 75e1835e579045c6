"""The table of alarms agrees with the code, the manual and the rules for Prometheus, and each alarm has a test."""

import re
from pathlib import Path

from node.management.alarms.table import ALARMS, Severity
from tests.compatibility import declared

ROOT = Path(__file__).parents[2]


def test_table_has_the_alarms_that_the_code_raises() -> None:
    assert {line.removeprefix("alarm ") for line in declared.alarms(ROOT)} == set(ALARMS)


def test_manual_lists_each_alarm() -> None:
    section = (ROOT / "docs/operations/troubleshooting.md").read_text().split("\n## Alarms\n")[1]
    cells = re.findall(r"^\| (`.*?) \|", section.split("\n## ")[0], re.MULTILINE)
    assert sorted(re.findall(r"`(\w+)`", " ".join(cells))) == sorted(ALARMS)


def test_each_alarm_has_a_test_that_follows_its_advice() -> None:
    tests = [
        file.read_text() for each in ("tests", "integration") for file in (ROOT / each).rglob("test_*.py")
    ]
    assert set(re.findall(r'advice_of\(\s*"(\w+)"', "".join(tests))) == set(ALARMS)


def test_rules_for_prometheus_follow_the_severities() -> None:
    rules = (ROOT / "deploy/grafana/alerts.yml").read_text()

    def matched(operator: str) -> set[str]:
        return set("|".join(re.findall(rf'alarm{operator}"([^"]*)"', rules)).split("|"))

    assert matched("!~") == {name for name, severity in ALARMS.items() if severity is not Severity.CRITICAL}
    assert matched("=~") == {name for name, severity in ALARMS.items() if severity is Severity.WARNING}
