"""What the scenarios of the page share."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from integration.harness import Cluster, Node


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    """For a scenario that shows no other node."""
    with Cluster(tmp_path / "cluster", nodes=1) as cluster:
        yield cluster.nodes[0]
