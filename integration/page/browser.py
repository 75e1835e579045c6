"""Runs the scenarios of page/browser/ in a real Chromium, against a cluster that the calling test prepares."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from integration.harness import HOST, Node

PAGE = Path(__file__).parents[2] / "page"
CHROMIUM = shutil.which("chromium-headless-shell")
"""It draws no window around a page, and so needs about half the processor time of the whole browser."""
WITHOUT_NETLINK = (sys.executable, str(Path(__file__).with_name("without_netlink.py")))
CONTROL = "control "
"""Starts a line of output in which a scenario requests a command."""
PROBLEM = re.compile(r"^problem (.*)", re.MULTILINE)
FAILURE = re.compile(r"^not ok \d+ - (.*)\n(?:  .*\n)*?  error: (.*(?:\n    .*)*)", re.MULTILINE)
"""The name and the error of a failed test, in TAP."""
ERROR_SIZE_MAX = 300

needs_browser = pytest.mark.skipif(
    CHROMIUM is None or shutil.which("npm") is None, reason="there is no chromium-headless-shell, or no npm"
)


def run_scenario(
    scenario: str, node: Node, commands: Mapping[str, Callable[[], object]] | None = None, **variables: str
) -> None:
    """Run page/browser/SCENARIO.test.ts against a node. Prints its output, and fails with a summary.

    Args:
        commands: what the scenario can request with `control` of page/browser/harness.ts.
        variables: for its environment.
    """
    run_scenario_at(scenario, f"http://{HOST}:{node.http}/", commands or {}, (), **variables)


def run_scenario_at(
    scenario: str,
    url: str,
    commands: Mapping[str, Callable[[], object]],
    enter: Sequence[str],
    **variables: str,
) -> None:
    """As `run_scenario`, for the page at any URL. `enter` stands before the command, to choose its namespaces."""
    output: list[str] = []
    with (
        _built(scenario) as script,
        subprocess.Popen(
            [*enter, "env", f"--chdir={PAGE}", *WITHOUT_NETLINK, "node", "--test-reporter=tap", script],
            env={**os.environ, **variables, "PAGE": url, "CHROMIUM": str(CHROMIUM)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        ) as process,
    ):
        try:
            _converse(process, commands, output)
        except BaseException:
            process.terminate()  # it may be waiting for a command that has failed
            raise
    if process.returncode != 0:
        raise AssertionError(f"{scenario}: {summarize(''.join(output))}")


@contextmanager
def _built(scenario: str) -> Iterator[str]:
    """Each run has a folder of its own, from which Node finds the page's packages."""
    with TemporaryDirectory(prefix=".browser-", dir=PAGE / "node_modules") as folder:
        subprocess.run(
            ["npm", "run", "--silent", "build-scenarios", "--", f"--outdir={folder}"], cwd=PAGE, check=True
        )
        yield f"{folder}/{scenario}.test.mjs"


def _converse(
    process: subprocess.Popen[str], commands: Mapping[str, Callable[[], object]], output: list[str]
) -> None:
    assert process.stdin is not None and process.stdout is not None
    for line in process.stdout:
        output.append(line)
        print(line, end="")
        if line.startswith(CONTROL):
            commands[line.removeprefix(CONTROL).strip()]()
            process.stdin.write("done\n")
            process.stdin.flush()


def summarize(output: str) -> str:
    """One line, for pytest's short summary: the first test that failed, and the problems that the browser saw.

    The tests of a scenario build on each other, so later failures say little.
    """
    failure = FAILURE.search(output)
    if failure is None:
        summary = f"no test failed, and the output ends with: {output[-ERROR_SIZE_MAX:]}"
    else:
        error = " ".join(failure[2].removeprefix("|-").split())
        summary = f'"{failure[1]}" failed: {error[:ERROR_SIZE_MAX]}'
    return " ".join(f"{summary}; problems: {' | '.join(PROBLEM.findall(output)) or 'none'}".split())
