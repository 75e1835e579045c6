"""The commands of docs/operations/scaling.md, run from top to bottom as they stand there."""

import json
import os
import signal
import subprocess
from pathlib import Path

from integration.docs.pages import commands
from integration.harness import HOST, claim_ports
from integration.tools.dev import WARREN, Dev

RUN_S_MAX = 120


def test_cluster_grows_to_five_nodes_and_shrinks_to_three(tmp_path: Path) -> None:
    lock, base = claim_ports(5)
    dev = Dev(tmp_path / "warren-data", base)
    variables = {"PATH": f"{WARREN.parent}:{os.environ['PATH']}", "WARREN_URL": f"{HOST}:{base + 1000}"}

    def run(block: str) -> str:
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", block], cwd=tmp_path, env={**os.environ, **variables},
            capture_output=True, text=True, timeout=RUN_S_MAX, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{block}{done.stdout}{done.stderr}"
        return done.stdout

    with lock:
        dev.start()
        try:
            output = "".join(map(run, commands("scaling")))
            members = json.loads(run("warren nodes --json"))
        finally:
            dev.end(signal.SIGTERM)
    assert "replicas: 5; nodes that may still fail while all queues go on: 2" in output
    assert [(member["name"], member["move"]) for member in members] == [
        ("n1", None),
        ("n2", None),
        ("n3", None),
    ]
