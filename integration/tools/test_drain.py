"""`warren drain` against real nodes."""

import json
from pathlib import Path

from integration.harness import END_S_MAX, HOST, Cluster, Node
from integration.helpers.relayed_mode import not_relayed
from integration.tools.dev import run


@not_relayed("it drains a cluster down to one member")
def test_drain_through_a_node_that_is_drained_itself(tmp_path: Path) -> None:
    """It also reports the drain of another node, and the remaining one knows of both at once."""

    def url(node: Node) -> str:
        return f"--url={HOST}:{node.http}"

    with Cluster(tmp_path, settings={"shards": 2, "replicas": 1}) as cluster:
        first, second, third = cluster.nodes
        done = run("drain", "n1", "n2", url(first))
        assert (done.returncode, done.stderr) == (0, "")
        assert done.stdout.endswith("n1 is no member any more\nn2 is no member any more\n")
        assert [member["name"] for member in json.loads(run("nodes", "--json", url(third)).stdout)] == ["n3"]
        for node in (first, second):
            assert node.process is not None and node.process.wait(END_S_MAX) == 0
        assert run("drain", "n1", url(third)).returncode == 0
        refused = run("drain", "n3", url(third))
        assert (refused.returncode, refused.stdout, refused.stderr.count("\n")) == (1, "", 1)
        assert third.status()["alarms"] == []
