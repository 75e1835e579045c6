"""Nodes are upgraded one by one. The version rises when all run the new program, and the old one is refused then."""

from pathlib import Path

import pytest

from integration.harness import END_S_MAX, PROGRAM, READY_S_MAX, Cluster, Node, wait_for
from node.broker.version import NEWEST

OLD_PROGRAM = (
    "-c",
    """
import sys
from cluster.replication.version import FLOOR
from node.broker import version
version.NEWEST = FLOOR
from node.cli.main import main
sys.exit(main())
""",
)
"""This program, but for what later versions brought."""


def is_upgraded(node: Node) -> bool:
    return f"the cluster has reached version {NEWEST:d}:" in node.log()


@pytest.mark.long
def test_upgrade_node_by_node(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.program = OLD_PROGRAM
    with cluster:
        first, *_, last = cluster.nodes
        for node in cluster.nodes:
            assert not is_upgraded(first)
            node.stop()
            node.program = PROGRAM
            cluster.restart(node)
        assert wait_for(lambda: is_upgraded(last), READY_S_MAX)

        last.stop()
        last.program = OLD_PROGRAM
        last.start()
        assert last.process is not None
        assert last.process.wait(END_S_MAX) == 2
        assert "install the Warren that ran here before" in last.log().splitlines()[-1]
        last.program = PROGRAM
        cluster.restart(last)
