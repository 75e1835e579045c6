"""A node that runs without a tuning says so in its log and in `warren status`."""

from pathlib import Path

import pytest

from integration.harness import Cluster


def test_only_a_node_that_has_fallen_back_warns(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first half also fails if the tests do not run what the manual installs."""
    with Cluster(tmp_path, nodes=1) as cluster:
        node = cluster["n1"]
        assert {each["name"] for each in node.status()["warnings"]} <= {"guest"}
        node.stop()
        monkeypatch.setenv("GRPC_EXPERIMENTS", "")
        node.program = ("-u", *node.program)  # not from the fork server, which has imported grpc already
        node.start()
        cluster.wait_ready()
        assert "\n  slow_transport: GRPC_EXPERIMENTS leaves" in node.command("status").stdout
        assert node.log().count("GRPC_EXPERIMENTS leaves") == 1
