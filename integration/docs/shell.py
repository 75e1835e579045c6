"""A shell in which tests run the manual's commands, with their own addresses in place of those on the page."""

import os
import re
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from integration.docs.pages import ENVIRONMENT

RUN_S_MAX = 120
FOREIGN = re.compile(r"example\.(com|org)|\b10\.\d+\.\d+\.\d+|\b(15672|5672|1883|4318)\b")
"""Addresses that do not belong to a test."""


class Shell:
    """Args: folder: the working and home directory; places: the test's text for each text of the page."""

    def __init__(self, folder: Path, variables: Mapping[str, str], places: Mapping[str, str]) -> None:
        self.folder = folder
        self.places = dict(places)
        self.variables = {**ENVIRONMENT, "HOME": str(folder), "XDG_CONFIG_HOME": str(folder), **variables}

    def run(self, script: str, *, typed: str = "") -> str:
        """Run it to its end, which must be a success, and return all that it has printed."""
        with self.running(script, typed=typed) as (process, output):
            code = process.wait(RUN_S_MAX)
            text = output.read_text()
        assert code == 0, f"{script}\nended with {code}:\n{text}"
        return text

    def play(self, session: str) -> None:
        """Run each command after a `$` at a terminal, and expect the lines below it."""
        for command, shown in steps(session):
            at_terminal = f"SHELL=/bin/bash NO_COLOR=1 script -qec {shlex.quote(command)} /dev/null"
            self.expect(shown, self.run(at_terminal))

    def expect(self, shown: str, printed: str) -> None:
        assert is_like(self.localize(shown), printed), f"the page shows:\n{shown}\nbut it prints:\n{printed}"

    @contextmanager
    def running(self, script: str, *, typed: str = "") -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
        """Gives the shell and the file of its output. In the end, all that it has started gets SIGTERM."""
        script = self.localize(script)
        assert not FOREIGN.search(script), script
        with (
            tempfile.NamedTemporaryFile(dir=self.folder, suffix=".out") as output,
            subprocess.Popen(
                ["bash", "-euo", "pipefail", "-c", script],
                cwd=self.folder, env=self.variables,
                stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True,
            ) as process,
        ):  # fmt: skip
            try:
                with process.stdin as keyboard:
                    keyboard.write(typed.encode())
                yield process, Path(output.name)
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGTERM)

    def localize(self, text: str) -> str:
        for shown, own in self.places.items():
            text = text.replace(shown, own)
        return text


def steps(session: str) -> list[tuple[str, str]]:
    """Each command of a session, and its output."""
    found = re.findall(r"(?m)^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", session)
    assert found, session
    return found


def is_like(shown: str, printed: str) -> bool:
    """Whether the output has the lines of the page, in their order.

    It may have more lines, other numbers and other widths of columns. `...` stands for any text.
    """
    lines = iter(" ".join(line.split()) for line in printed.splitlines())
    for line in shown.splitlines():
        if line.strip() not in ("", "..."):
            pattern = re.escape(" ".join(line.split())).replace(re.escape("..."), ".*")
            pattern = re.sub(r"\b\d+(,\d+)*|(?<=T)\d+", r"[\\d,]+", pattern)
            if not any(re.fullmatch(pattern, each) for each in lines):
                return False
    return True
