"""While a cluster has nodes of two releases, each message of a burst keeps its own expiration and priority."""

from pathlib import Path

import pika

from integration.harness import READY_S_MAX, Cluster, wait_for
from integration.helpers.relayed_mode import not_relayed
from integration.nothing_lost import connected
from tests.compatibility.releases import check_out_or_skip, program

COUNT = 60
BEFORE_COLUMNS = "0.4.0"
"""It needs a command for each of the times in a burst."""


@not_relayed("the release does not keep its shards on storage nodes")
def test_older_release_delivers_a_burst_of_the_newer_one(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    old, new, _ = cluster.nodes
    old.program = program(check_out_or_skip(BEFORE_COLUMNS, tmp_path / "release"))
    with cluster, connected(new) as publisher, connected(old) as consumer:
        publisher.queue_declare("timed", durable=True, arguments={"x-max-priority": 1})
        for number in range(COUNT):
            expiration = str(600_000 + number) if number % 3 else "0"
            properties = pika.BasicProperties(expiration=expiration, priority=number % 2)
            publisher.basic_publish("", "timed", b"%d" % number, properties)
        assert wait_for(
            lambda: publisher.queue_declare("timed", passive=True).method.message_count, READY_S_MAX
        )
        received = []
        while (body := consumer.basic_get("timed", auto_ack=True)[2]) is not None:
            received.append(int(body))
        assert received == [number for first in (1, 0) for number in range(first, COUNT, 2) if number % 3]
        assert [node.name for node in cluster.nodes if "Traceback" in node.log()] == []
