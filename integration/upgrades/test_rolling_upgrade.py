"""Nodes are upgraded one by one. What is new works when all run the new program, and the old one is refused then."""

from pathlib import Path

import pika.exceptions
import pytest

from integration.harness import END_S_MAX, PROGRAM, Cluster, Node, wait_for
from integration.nothing_lost import connected

OLD_PROGRAM = (
    "-c",
    """
import sys
from cluster.replication.version import FIRST
from node.broker import version
version.NEWEST = FIRST
from node.cli.main import main
sys.exit(main())
""",
)
"""This program, but for what later versions brought."""
NEW_TYPE = "x-rtopic"
"""Came after that version."""


def can_declare_what_is_new(node: Node) -> bool:
    with connected(node) as channel:
        try:
            channel.exchange_declare("new", NEW_TYPE, durable=True)
        except pika.exceptions.ChannelClosedByBroker:
            return False
    return True


@pytest.mark.long
def test_upgrade_node_by_node(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    for node in cluster.nodes:
        node.program = OLD_PROGRAM
    with cluster:
        first, *_, last = cluster.nodes
        for node in cluster.nodes:
            assert not can_declare_what_is_new(first)
            node.stop()
            node.program = PROGRAM
            cluster.restart(node)
        wait_for(lambda: can_declare_what_is_new(first), 20)

        last.stop()
        last.program = OLD_PROGRAM
        last.start()
        assert last.process is not None
        assert last.process.wait(END_S_MAX) == 2
        assert "install the Warren that ran here before" in last.log().splitlines()[-1]
        last.program = PROGRAM
        cluster.restart(last)
        assert can_declare_what_is_new(last)
