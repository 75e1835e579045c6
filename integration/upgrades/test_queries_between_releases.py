"""While a cluster has nodes of two releases, the HTTP API of each shows and changes what is on the others."""

import contextlib
from pathlib import Path
from urllib.parse import quote

import pytest
from pika.exceptions import ConnectionClosedByBroker

from integration.harness import READY_S_MAX, Cluster, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.compatibility.releases import NEWEST, check_out_or_skip, program


@not_relayed("the release does not keep its shards on storage nodes")
@pytest.mark.parametrize("release", ["0.4.0", NEWEST])
def test_each_release_answers_the_other(tmp_path: Path, release: str) -> None:
    """0.4.0 spells some queries in ways of its own."""
    cluster = Cluster(tmp_path)
    old, new, _ = cluster.nodes
    old.program = program(check_out_or_skip(release, tmp_path / "release"))
    names = {node.name for node in cluster.nodes}
    with cluster:
        assert old.status()["version"] != new.status()["version"]
        for asking, asked in ((old, new), (new, old)):
            assert {row["name"] for row in asking.api("GET", "nodes") if row["running"]} == names
            assert {line["node"] for line in asking.api("GET", f"log?node={asked.name}")["lines"]} == {
                asked.name
            }
            assert asking.api("GET", "cluster/recovery") == asked.api("GET", "cluster/recovery")
            with contextlib.ExitStack() as stack:
                stack.enter_context(connected(asked))
                assert [row["node"] for row in asking.api("GET", "channels")] == [asked.name]
                (connection,) = asking.api("GET", "connections?page=1")["items"]
                asking.api("DELETE", f"connections/{quote(connection['name'])}")
                with contextlib.suppress(ConnectionClosedByBroker):
                    stack.close()
            assert wait_for(lambda: new.api("GET", "connections") == [], READY_S_MAX)
        assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []
