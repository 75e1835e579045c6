"""`helm test`: what its pod runs, run here against a node."""

import os
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

from integration.harness import HOST, Cluster
from tests.helm.tool import CHART, helm, needs_helm


@needs_helm
def test_helm_test_sends_a_message(tmp_path: Path) -> None:
    """The password has characters that mean something else in an address."""
    pod = helm("template", "shop", str(CHART), "--show-only", "templates/tests/message.yaml")
    script = dedent(pod.partition("- |\n")[2])
    login = {"default_user": "anna", "default_password": "p@ss/w:rd %41"}
    with Cluster(tmp_path, nodes=1, settings=login) as cluster:
        where = {"SERVICE": f"{HOST}:{cluster.nodes[0].http}", "LOGIN": "anna", "PASSWORD": "p@ss/w:rd %41"}
        tools = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", script],
            env={**os.environ, **where, "PATH": tools}, capture_output=True, text=True, check=False,
        )  # fmt: skip
    assert done.returncode == 0, done.stderr
    assert "one message" in done.stdout
