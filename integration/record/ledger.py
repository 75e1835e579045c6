"""The ledger keeps what came of each piece. It is a file of the repository, so that a run can go on elsewhere."""

import fcntl
import json
from collections import Counter
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from integration.record.outcome import Outcome


@dataclass(slots=True)
class Result:
    """What came of a piece.

    Args:
        commit: that of the product. If only some tests ran again, it is the older one.
        peer: the other broker that has run in place of Warren. Its result holds for all versions of Warren.
    """

    commit: str
    seconds: int
    outcome: Outcome
    peer: str = ""

    @property
    def is_complete(self) -> bool:
        return not (self.outcome.failed or self.outcome.skipped)


@dataclass(slots=True)
class Fix:
    """A change of the product after the record had begun, and the checks or pieces that it has made run again."""

    commit: str
    subjects: list[str]
    repeated: list[str]


@dataclass(slots=True)
class Ledger:
    """A piece is known by its key, which is `CHECK:PIECE`.

    Args:
        commit: the last one that has changed the product.
        machines: a description of each that has run a piece.
        results: None for a piece that has not run.
        failures: by piece, all that has ever failed in it, also if it has passed since.
        causes: by piece, what a maintainer has found out about its failures.
    """

    version: str = ""
    commit: str = ""
    machines: list[str] = field(default_factory=list)
    results: dict[str, Result | None] = field(default_factory=dict)
    failures: dict[str, list[str]] = field(default_factory=dict)
    causes: dict[str, str] = field(default_factory=dict)
    fixes: list[Fix] = field(default_factory=list)

    def begin(self, version: str, commit: str) -> None:
        self.version, self.commit = version, commit
        self.results = {key: result for key, result in self.results.items() if result and result.peer}
        for each in (self.machines, self.failures, self.causes, self.fixes):
            each.clear()

    def of_check(self, check: str) -> dict[str, Result | None]:
        return {key: result for key, result in self.results.items() if key.startswith(f"{check}:")}

    def plan(self, check: str, keys: Collection[str]) -> None:
        """These are all the pieces of a check."""
        known = {key: self.results.pop(key) for key in self.of_check(check)}
        self.results |= {key: known.get(key) for key in keys}

    def add(self, key: str, result: Result, *, is_continued: bool) -> None:
        """`is_continued`: only the tests ran that had failed or were skipped."""
        if is_continued and (earlier := self.results[key]):
            counts = Counter(earlier.outcome.counts) + Counter(result.outcome.counts)
            outcome = Outcome(dict(counts), result.outcome.failed, result.outcome.skipped)
            result = Result(earlier.commit, earlier.seconds + result.seconds, outcome)
        self.results[key] = result
        if result.outcome.failed:
            self.failures[key] = sorted({*self.failures.get(key, ()), *result.outcome.failed})

    def gaps(self, checks: Collection[str]) -> Iterator[str]:
        """What keeps this record from being whole. A failure does so until somebody has stated its cause."""
        for check in checks:
            results = self.of_check(check)
            if not any(results.values()):
                yield f"{check} has not run"
                continue
            for key, result in results.items():
                if result is None:
                    yield f"{key} has not run"
                elif result.outcome.failed and key not in self.causes:
                    yield f"{key} fails, and its cause is not stated"

    def take_fix(self, fix: Fix) -> None:
        self.commit = fix.commit
        self.fixes.append(fix)
        for key in self.results:
            if any(selects(name, key) for name in fix.repeated):
                self.results[key] = None


def selects(name: str, key: str) -> bool:
    """A name is that of a check, or the beginning of a key."""
    return key.startswith(name if ":" in name else f"{name}:")


def parse(text: str) -> Ledger:
    fields: dict[str, Any] = json.loads(text or "{}")
    ledger = Ledger(**fields)
    ledger.fixes = [Fix(**each) for each in fields.get("fixes", ())]
    ledger.results = {
        key: each and Result(**each | {"outcome": Outcome(**each["outcome"])})
        for key, each in fields.get("results", {}).items()
    }
    return ledger


@contextmanager
def editing(file: Path, lock: Path) -> Iterator[Ledger]:
    """Several runs may share a ledger."""
    with lock.open("w") as locked:
        fcntl.flock(locked, fcntl.LOCK_EX)
        ledger = parse(file.read_text() if file.exists() else "")
        yield ledger
        (draft := lock.with_suffix(".json")).write_text(json.dumps(asdict(ledger), indent=1) + "\n")
        draft.replace(file)
