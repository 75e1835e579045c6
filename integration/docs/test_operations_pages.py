"""The commands of the pages for operators, run from top to bottom as they stand there."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from integration.docs.pages import commands
from integration.features.exported import EXPORTED
from integration.harness import ANSWER_S_MAX, HOST, Cluster

PAGES = {
    "policies": commands("policies"),
    "definitions": commands("definitions"),
    "messages": commands("messages"),
    "streams": commands("streams"),
    "logs": commands("logs"),
}


@pytest.mark.parametrize("page", PAGES)
def test_commands_of_a_page_succeed(tmp_path: Path, page: str) -> None:
    """On a cluster of their own, because they change users and queues. The page speaks of a file definitions.json."""
    shutil.copy(EXPORTED, tmp_path / "definitions.json")
    tools = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    with Cluster(tmp_path / "cluster", nodes=1, settings={"link_targets": "none"}) as cluster:
        url = f"http://guest:guest@{HOST}:{cluster.nodes[0].http}"
        for vhost in ("live", "staging"):
            cluster.nodes[0].api("PUT", f"vhosts/{vhost}", {})
        for block in PAGES[page]:
            done = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", block],
                cwd=tmp_path, env={**os.environ, "PATH": tools, "WARREN_URL": url},
                capture_output=True, text=True, timeout=ANSWER_S_MAX, check=False,
            )  # fmt: skip
            assert done.returncode == 0, f"{block}{done.stderr}"
