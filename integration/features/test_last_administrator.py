"""`warren` asks before the only administrator of a real node goes."""

import json
import subprocess
from pathlib import Path

from integration.harness import HOST, Cluster
from tests.cli.terminal import WARREN


def test_last_administrator_goes_only_after_a_yes(tmp_path: Path) -> None:
    file = tmp_path / "users.json"
    file.write_text(json.dumps({"users": [{"name": "guest", "tags": []}]}))
    with Cluster(tmp_path, 1) as cluster:
        node = cluster.nodes[0]

        def run(line: str, answer: str) -> subprocess.CompletedProcess[str]:
            words = [*WARREN, *line.split(), "--url", f"http://{HOST}:{node.http}"]
            return subprocess.run(words, input=answer, capture_output=True, text=True, check=False)

        for line in (
            "users delete guest",
            "users change guest --tag monitoring",
            f"definitions import {file}",
        ):
            refused = run(line, "")
            assert "no administrator is left" in refused.stdout
            assert (refused.returncode, "use --yes" in refused.stderr) == (1, True)
            assert node.api("GET", "whoami")["tags"] == ["administrator"]
        assert run("users change guest --tag monitoring", "yes\n").returncode == 0
        assert node.api("GET", "whoami")["tags"] == ["monitoring"]
