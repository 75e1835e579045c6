"""The commands of the pages for operators, run from top to bottom as they stand there."""

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from integration.features.test_definitions import EXPORTED
from integration.harness import HOST, Cluster

DOCS = Path(__file__).parents[2] / "docs/operations"
PAGES = ("policies", "definitions", "messages", "streams", "logs")
RUN_S_MAX = 60


def commands(page: str) -> list[str]:
    """The shell blocks of a page."""
    return re.findall(r"^```sh\n(.*?)^```$", (DOCS / f"{page}.md").read_text(), re.DOTALL | re.MULTILINE)


@pytest.mark.parametrize("page", PAGES)
def test_commands_of_a_page_succeed(tmp_path: Path, page: str) -> None:
    """On a cluster of their own, because they change users and queues. The page speaks of a file definitions.json."""
    shutil.copy(EXPORTED, tmp_path / "definitions.json")
    tools = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    with Cluster(tmp_path / "cluster", nodes=1, settings={"link_targets": "none"}) as cluster:
        url = f"http://guest:guest@{HOST}:{cluster.nodes[0].http}"
        for block in commands(page):
            done = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", block],
                cwd=tmp_path, env={**os.environ, "PATH": tools, "WARREN_URL": url},
                capture_output=True, text=True, timeout=RUN_S_MAX, check=False,
            )  # fmt: skip
            assert done.returncode == 0, f"{block}{done.stderr}"
