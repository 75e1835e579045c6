"""Plants an exception at each wait of each script that the seeds reach: just before it waits, and when it is resumed.

`python -m tests.contract.random_requests.planting 200` plays so many seeds of each protocol, and lists the waits that
none of them has reached.
"""

import ast
import sys
from collections.abc import Iterable, Iterator
from functools import cache
from inspect import CO_GENERATOR
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

import pytest

from node.runtime.protocols import PROTOCOLS
from node.session.faults import Faults
from node.session.interfaces import Fault
from node.session.pending_requests import Task
from tests.contract.random_requests.play import play

ROOT = Path(__file__).parents[3]
SCRIPT_TYPES = ("Script", "Generator[None, Any", "Answer")


class Planted(Exception):
    pass


class Site(NamedTuple):
    file: str
    line: int
    is_resumed: bool

    def __str__(self) -> str:
        return f"{Path(self.file).relative_to(ROOT)}:{self.line}" + " (resumed)" * self.is_resumed


@cache
def waits() -> dict[str, set[int]]:
    """The lines on which the scripts of clients yield, by file."""
    found: dict[str, set[int]] = {}
    for file in [
        *(ROOT / "node/session").rglob("*.py"),
        *(ROOT / "node/protocols").glob("*/session/**/*.py"),
    ]:
        source = file.read_text()
        for function in ast.walk(ast.parse(source if "yield" in source else "")):
            returns = ast.unparse(function.returns) if getattr(function, "returns", None) else ""
            if any(name in returns for name in SCRIPT_TYPES):
                yields = [each for each in ast.walk(function) if isinstance(each, ast.Yield | ast.YieldFrom)]
                found.setdefault(str(file), set()).update(each.lineno for each in yields)
    return found


class Planter:
    """Each run gets one exception, at the first site that has had none. `done` has those sites."""

    def __init__(self, stride: int = 1) -> None:
        """Args: stride: only one of so many waits gets exceptions."""
        self._waits = set(sorted((file, line) for file, lines in waits().items() for line in lines)[::stride])
        self.done: set[Site] = set()
        self._planted: list[Site] = []
        self._closed: list[
            tuple[object, list[object]]
        ] = []  # by the fault: its owner, and the sessions that ended

    def play(self, protocol: str, seed: int) -> None:
        """Repeat a seed until it reaches no new site."""
        while self._play_once(protocol, seed):
            pass

    def _play_once(self, protocol: str, seed: int) -> bool:
        self._planted, self._closed, faults = [], [], list[Fault]()
        try:
            with pytest.MonkeyPatch.context() as patch:
                self._patch(patch)
                play(protocol, seed, faults=faults)
            assert [type(each.error.__cause__) for each in faults] == [Planted] * bool(self._planted), faults
            for owner, ended in self._closed:
                assert ended in ([], [owner]), "another client is closed"
                assert owner is None or owner.ended, "its client goes on"
        except Exception as error:
            error.add_note(
                f"seed {seed} of {protocol}, with an exception at {', '.join(map(str, self._planted))}"
            )
            raise
        return bool(self._planted)

    def _takes(self, sites: Iterable[Site]) -> bool:
        if not self._planted:
            self._planted = [
                site for site in sites if site not in self.done and (site.file, site.line) in self._waits
            ]
            self.done.update(self._planted)
            return bool(self._planted)
        return False

    def _patch(self, patch: pytest.MonkeyPatch) -> None:
        step, crash = Task.step, Faults.crash

        def step_or_raise(task: Task, value: object, error: Exception | None = None) -> None:
            is_planted = error is None and self._takes(_suspended_at(task.script))
            outer = sys.gettrace()
            sys.settrace(
                None if self._planted else self._trace_call
            )  # it is slow, so only while a script runs
            try:
                step(task, value, Planted() if is_planted else error)
            finally:
                sys.settrace(outer)

        def watch_crash(faults: Faults, owner: Any, cause: Exception) -> None:
            open_ones = [each for each in owner.node.frontend.sessions() if not each.ended] if owner else []
            crash(faults, owner, cause)
            self._closed.append((owner, [each for each in open_ones if each.ended]))

        patch.setattr(Task, "step", step_or_raise)
        patch.setattr(Task, "answered", step_or_raise)
        patch.setattr(Faults, "crash", watch_crash)

    def _trace_call(self, frame: FrameType, _event: str, _argument: object) -> Any:
        code = frame.f_code
        return self._trace_line if code.co_flags & CO_GENERATOR and code.co_filename in waits() else None

    def _trace_line(self, frame: FrameType, event: str, _argument: object) -> Any:
        file, line = frame.f_code.co_filename, frame.f_lineno
        is_unwinding = sys.exception() is not None
        if (
            event == "line"
            and line in waits()[file]
            and not is_unwinding
            and self._takes([Site(file, line, False)])
        ):
            raise Planted
        return self._trace_line


def _suspended_at(script: Any) -> Iterator[Site]:
    while script is not None and script.gi_suspended:
        if script.gi_frame.f_lineno in waits().get(script.gi_code.co_filename, ()):
            yield Site(script.gi_code.co_filename, script.gi_frame.f_lineno, True)
        script = script.gi_yieldfrom


def main() -> int:
    planter, failed = Planter(), 0
    for seed in range(int(sys.argv[1])):
        for protocol in PROTOCOLS:
            try:
                planter.play(protocol, seed)
            except Exception as error:  # the other sites must be tried too
                failed += 1
                print(f"{error!r:.300}: {error.__notes__[-1]}", flush=True)
    every = [Site(file, line, False) for file, lines in waits().items() for line in sorted(lines)]
    missed = [site for site in every if site not in planter.done]
    print("not reached:", *missed, sep="\n  ")
    resumed = sum(site.is_resumed for site in planter.done)
    print(f"{len(every) - len(missed)} of {len(every)} waits had an exception, {resumed} also when resumed")
    print(f"{failed} of these failed")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
