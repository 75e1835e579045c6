"""The table of alarms agrees with the code, the manual and the rules for Prometheus, and each alarm has a test."""

import re
from pathlib import Path

from node.management.alarms.table import ALARMS, Severity
from tests.compatibility import declared

ROOT = Path(__file__).parents[2]
SEVERITIES = {row.name: row.severity for row in ALARMS}


def test_table_has_the_alarms_that_the_code_raises() -> None:
    assert {line.removeprefix("alarm ") for line in declared.alarms(ROOT)} == set(SEVERITIES)


def test_rows_without_a_check_are_those_that_the_shell_raises() -> None:
    """A standby has no core, and raises `standby_behind` as its primary does."""
    code = "".join([file.read_text() for file in (ROOT / "node").rglob("*.py")])
    raised = set(re.findall(r'(?:LocalAlarm|AlarmStatus)\(\s*"(\w+)"', code))
    assert raised == {row.name for row in ALARMS if row.check is None} | {"standby_behind"}


def test_rows_of_one_alarm_agree_on_its_severity() -> None:
    assert [row.name for row in ALARMS if row.severity is not SEVERITIES[row.name]] == []


def test_manual_lists_each_alarm() -> None:
    section = (ROOT / "docs/operations/troubleshooting.md").read_text().split("\n## Alarms\n")[1]
    cells = re.findall(r"^\| (`.*?) \|", section.split("\n## ")[0], re.MULTILINE)
    assert sorted(re.findall(r"`(\w+)`", " ".join(cells))) == sorted(SEVERITIES)


def test_each_alarm_has_a_test_that_follows_its_advice() -> None:
    tests = [
        file.read_text() for each in ("tests", "integration") for file in (ROOT / each).rglob("test_*.py")
    ]
    assert set(re.findall(r'advice_of\(\s*"(\w+)"', "".join(tests))) == set(SEVERITIES)


def test_rules_for_prometheus_follow_the_severities() -> None:
    rules = (ROOT / "deploy/grafana/alerts.yml").read_text()

    def matched(operator: str) -> set[str]:
        return set("|".join(re.findall(rf'alarm{operator}"([^"]*)"', rules)).split("|"))

    assert matched("!~") == {
        name for name, severity in SEVERITIES.items() if severity is not Severity.CRITICAL
    }
    assert matched("=~") == {name for name, severity in SEVERITIES.items() if severity is Severity.WARNING}
