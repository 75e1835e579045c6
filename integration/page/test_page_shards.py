"""The management page and the commands on a node without a replica of a queue."""

from pathlib import Path

from integration.harness import Cluster
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario


@needs_browser
def test_queue_of_another_node_is_shown_and_then_down(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings={"shards": 3, "replicas": 1}, is_relayed=False) as cluster:
        cluster.wait_settled()
        with connected(cluster.nodes[2]) as channel:
            channel.queue_declare("far", durable=True)
            channel.basic_publish("", "far", b"from afar")
        holder = cluster[cluster.nodes[2].api("GET", "queues/%2F/far")["leader"]]
        other = next(node for node in cluster.nodes if node is not holder)
        assert "from afar" in other.command("browse", "far").stdout
        run_scenario("shards", other, {"kill": holder.kill})
        assert other.command("queues").stdout.splitlines()[1].split()[:4] == ["far", "/", "-", "-"]
        assert "?: no replica of the shard responds" in other.command("status").stdout
