"""What came of one piece of a check. This is also a plugin of pytest, which writes the outcome of its run."""

import json
from collections import Counter
from dataclasses import asdict, dataclass, field
from pathlib import Path

import pytest


@dataclass(slots=True)
class Outcome:
    """`failed` names tests, seeds or stages. `skipped` has the reason of each test that did not run."""

    counts: dict[str, int] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)
    skipped: dict[str, str] = field(default_factory=dict)

    @property
    def test_count(self) -> int:
        return sum(self.counts.values()) + len(self.failed) + len(self.skipped)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--outcome", metavar="FILE", type=Path, help="where the outcome goes, as JSON")


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(_Reports(config.getoption("--outcome")))


class _Reports:
    def __init__(self, file: Path) -> None:
        self._file = file
        self._kinds: dict[str, str] = {}  # by test: what it counts as
        self._skipped: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._kinds[report.nodeid] = "failed"
        elif hasattr(report, "wasxfail"):
            self._kinds[report.nodeid] = "expected failures"
        elif report.skipped:
            self._note_skip(report)
        elif report.when == "call":
            self._kinds.setdefault(report.nodeid, "tests")

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        if report.failed:
            self._kinds[report.nodeid] = "failed"
        elif report.skipped:
            self._note_skip(report)

    def _note_skip(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        assert isinstance(report.longrepr, tuple)
        self._skipped[report.nodeid] = report.longrepr[2].removeprefix("Skipped: ")

    def pytest_sessionfinish(self) -> None:
        counts = Counter(kind for kind in self._kinds.values() if kind != "failed")
        failed = sorted(test for test, kind in self._kinds.items() if kind == "failed")
        self._file.write_text(json.dumps(asdict(Outcome(dict(counts), failed, self._skipped))))
