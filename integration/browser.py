"""Plays the stories of page/browser/ in a real Chromium. Each test says in which cluster a story happens."""

import os
import shutil
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from integration.harness import HOST, Node

PAGE = Path(__file__).parents[1] / "page"
CHROMIUM = shutil.which("chromium") or shutil.which("google-chrome")
PLEASE = "please "

needs_browser = pytest.mark.skipif(
    CHROMIUM is None or shutil.which("npm") is None, reason="there is no Chromium, or no npm"
)


def run_scenario(story: str, node: Node, deeds: Mapping[str, Callable[[], object]] | None = None) -> None:
    """Play page/browser/STORY.test.ts with the page of a node. Raises AssertionError with all that was told.

    Args:
        deeds: what the story can ask for while it is played. See `please` in page/browser/stage.ts.
    """
    # Tests that run side by side must not write the files that the other one reads.
    built = f"node_modules/.browser{os.environ.get('PYTEST_XDIST_WORKER', '')}"
    subprocess.run(["npm", "run", "--silent", "build-scenarios", "--", f"--outdir={built}"], cwd=PAGE, check=True)
    told: list[str] = []
    with subprocess.Popen(
        ["node", f"{built}/{story}.test.mjs"],
        env={**os.environ, "PAGE": f"http://{HOST}:{node.http}/", "CHROMIUM": str(CHROMIUM)},
        cwd=PAGE,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    ) as playing:
        assert playing.stdin is not None and playing.stdout is not None
        for line in playing.stdout:
            told.append(line)
            if line.startswith(PLEASE):
                (deeds or {})[line.removeprefix(PLEASE).strip()]()
                playing.stdin.write("done\n")
                playing.stdin.flush()
    assert playing.returncode == 0, "".join(told)
