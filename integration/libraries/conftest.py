"""One cluster for these tests. With five nodes, some clients reach their queues through the relay."""

from collections.abc import Iterator

import pytest

from integration.libraries.cluster import StompCluster


@pytest.fixture(scope="package")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StompCluster]:
    with StompCluster(tmp_path_factory.mktemp("libraries"), nodes=5, settings={"shards": 5}) as running:
        yield running
        assert [node.log() for node in running.nodes if "Traceback" in node.log()] == []
