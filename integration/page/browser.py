"""Runs the scenarios of page/browser/ in a real Chromium, against a cluster that the calling test prepares."""

import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from integration.harness import HOST, Node

PAGE = Path(__file__).parents[2] / "page"
CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
CONTROL = "control "
"""Starts a line of output in which a scenario requests a command."""

needs_browser = pytest.mark.skipif(
    CHROMIUM is None or shutil.which("npm") is None, reason="there is no Chromium, or no npm"
)


def run_scenario(
    scenario: str, node: Node, commands: Mapping[str, Callable[[], object]] | None = None, **variables: str
) -> None:
    """Run page/browser/SCENARIO.test.ts against a node. Raises AssertionError with its output.

    Args:
        commands: what the scenario can request with `control` of page/browser/harness.ts.
        variables: for its environment.
    """
    # Tests that run side by side must not write the files that the other one reads.
    built = f"node_modules/.browser{os.environ.get('PYTEST_XDIST_WORKER', '')}"
    subprocess.run(
        ["npm", "run", "--silent", "build-scenarios", "--", f"--outdir={built}"], cwd=PAGE, check=True
    )
    output: list[str] = []
    with subprocess.Popen(
        ["node", f"{built}/{scenario}.test.mjs"],
        env={**os.environ, **variables, "PAGE": f"http://{HOST}:{node.http}/", "CHROMIUM": str(CHROMIUM)},
        cwd=PAGE,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as process:
        assert process.stdin is not None and process.stdout is not None
        for line in process.stdout:
            output.append(line)
            if line.startswith(CONTROL):
                (commands or {})[line.removeprefix(CONTROL).strip()]()
                process.stdin.write("done\n")
                process.stdin.flush()
    assert process.returncode == 0, "".join(output)
