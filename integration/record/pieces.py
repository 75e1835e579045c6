"""A piece is one command of a check. A run that is stopped loses only the piece that was running."""

import json
import re
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from integration.record.outcome import Outcome

PYTEST = (sys.executable, "-m", "pytest")
WHOLE = "the whole command"
"""What has failed, if a command names nothing."""


@dataclass(frozen=True)
class Piece:
    """Any command.

    Args:
        counters: by the name of a count, a pattern for the numbers in the output whose sum it is.
        failure: a pattern for what has failed in the output.
        peer: the name and version of another broker that it runs in place of Warren.
    """

    name: str
    command: Sequence[str]
    counters: Mapping[str, str] = field(default_factory=dict)
    failure: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    peer: str = ""

    def open_tests(self, earlier: Outcome) -> list[str]:
        """What another attempt can run in place of the whole piece."""
        return []

    def command_line(self, report: Path, tests: Sequence[str]) -> list[str]:
        return list(self.command)

    def read(self, status: int, output: str, report: Path) -> Outcome:
        counts = {
            name: sum(int(each.replace(",", "")) for each in re.findall(pattern, output, re.MULTILINE))
            for name, pattern in self.counters.items()
        }
        if status == 0:
            return Outcome(counts)
        named = re.findall(self.failure, output, re.MULTILINE) if self.failure else []
        return Outcome(counts, named or [WHOLE])


@dataclass(frozen=True)
class Tests(Piece):
    """Its `command` has the options of pytest."""

    __test__ = False
    paths: Sequence[str] = ()

    def open_tests(self, earlier: Outcome) -> list[str]:
        return [] if WHOLE in earlier.failed else [*earlier.failed, *earlier.skipped]

    def command_line(self, report: Path, tests: Sequence[str]) -> list[str]:
        plugin = ("-p", "integration.record.outcome", f"--outcome={report}")
        return [*PYTEST, "-v", "--durations=5", *plugin, *self.command, *(tests or self.paths)]

    def read(self, status: int, output: str, report: Path) -> Outcome:
        outcome = Outcome(**json.loads(report.read_text())) if report.exists() else Outcome()
        has_ended_early = status not in (0, 1, 5) or (status == 1 and not outcome.failed)
        if has_ended_early or not report.exists():
            outcome.failed.append(WHOLE)
        return outcome


@dataclass(frozen=True)
class Yardstick(Piece):
    """It writes its own counts. With a planted bug it must end with the status 1, which says that it has found that.

    Args:
        shown: the counts that go into the record.
    """

    shown: Sequence[str] = ()
    is_planted: bool = False

    def command_line(self, report: Path, tests: Sequence[str]) -> list[str]:
        return [*self.command, "--counts", str(report)]

    def read(self, status: int, output: str, report: Path) -> Outcome:
        if not report.exists():
            return Outcome(failed=[WHOLE])
        if self.is_planted:
            return Outcome({"bugs found": 1}) if status == 1 else Outcome(failed=[WHOLE])
        counts = json.loads(report.read_text())
        return Outcome({name: counts[name] for name in self.shown}, [WHOLE] if status else [])
