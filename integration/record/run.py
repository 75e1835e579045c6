"""Runs pieces, and enters each result into the ledger at once."""

import fcntl
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from integration.record.ledger import Ledger, Result, editing
from integration.record.outcome import Outcome
from integration.record.pieces import WHOLE, Piece
from tests.resume import state_of_sources

PRODUCT = (
    ".",
    *(f":!{each}" for each in ("*.md", "docs", "tests", "integration", "bench", ".ci", ".github")),
)
"""As pathspecs of git."""
PROGRESS_S = 60
STOP_CHECK_S = 0.5


class Refusal(Exception):
    """Its text says what to do."""


class Stopped(Exception):
    """The run ends, so this piece has no result."""


@dataclass(frozen=True, slots=True)
class Runner:
    """Runs in one checkout may go on side by side. Each takes the pieces that no other has taken.

    Args:
        scratch: for the output of each piece, and for locks.
        publish: gets the ledger after each change.
        stop: interrupts the pieces that are running, and lets no other begin.
    """

    root: Path
    ledger_file: Path
    scratch: Path
    machine: str
    publish: Callable[[Ledger], None]
    stop: threading.Event = field(default_factory=threading.Event)

    def product(self) -> str:
        """The last commit that has changed the product, and after a `+` a digest of what is not committed."""
        return state_of_sources(self.root, PRODUCT)

    @contextmanager
    def ledger(self) -> Iterator[Ledger]:
        self.scratch.mkdir(parents=True, exist_ok=True)
        with editing(self.ledger_file, self.scratch / "ledger.lock") as ledger:
            yield ledger
            self.publish(ledger)

    def run(self, key: str, piece: Piece, title: str) -> None:
        """Nothing happens if the piece is complete, or another run has it."""
        name = re.sub(r"\W+", "-", key)
        if self.stop.is_set():
            raise Stopped
        with (self.scratch / f"{name}.lock").open("w") as claim:
            try:
                fcntl.flock(claim, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return
            with self.ledger() as ledger:
                self._require_product(ledger.commit)
                earlier, commit = ledger.results[key], ledger.commit
            if earlier is not None and earlier.is_complete and earlier.peer == piece.peer:
                return
            tests = piece.open_tests(earlier.outcome) if earlier else []
            log = self.scratch / f"{name}.log"
            print(f"{title} {key}", flush=True)
            began_s = time.monotonic()
            outcome = self._attempt(piece, tests, log)
            if tests and (WHOLE in outcome.failed or outcome.test_count < len(tests)):
                tests = []  # some have a new name
                outcome = self._attempt(piece, tests, log)
            result = Result(commit, round(time.monotonic() - began_s), outcome, piece.peer)
            self._require_product(commit)
            with self.ledger() as ledger:
                ledger.add(key, result, is_continued=bool(tests))
                if self.machine not in ledger.machines:
                    ledger.machines.append(self.machine)
            for failure in outcome.failed:
                print(f"  FAILED: {failure}; see {log.relative_to(self.root)}", flush=True)

    def _require_product(self, commit: str) -> None:
        if self.product() != commit:
            raise Refusal("the product has changed during the run, so it stops here: start it again")

    def _attempt(self, piece: Piece, tests: list[str], log: Path) -> Outcome:
        (report := log.with_suffix(".report")).unlink(missing_ok=True)
        status = self._execute(piece.command_line(report, tests), piece, log)
        return piece.read(status, log.read_text(errors="replace"), report)

    def _execute(self, command: list[str], piece: Piece, log: Path) -> int:
        environment = os.environ | dict(piece.environment) | {"PYTHONUNBUFFERED": "1"}
        with log.open("w") as output:
            process = subprocess.Popen(
                command, cwd=self.root, env=environment, start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT,
            )  # fmt: skip
        try:
            shown_s = time.monotonic()
            while not self.stop.is_set():
                with suppress(subprocess.TimeoutExpired):
                    return process.wait(STOP_CHECK_S)
                if time.monotonic() > shown_s + PROGRESS_S:
                    shown_s = time.monotonic()
                    last = log.read_text(errors="replace").rstrip().rpartition("\n")[2]
                    print(f"  {piece.name}: {last[:120]}", flush=True)
            raise Stopped
        finally:
            if process.poll() is None:
                print(f"record: waiting for {piece.name} to clean up", file=sys.stderr)
                os.killpg(process.pid, signal.SIGINT)
                process.wait()
