"""`warren queues move` and `warren disks` on real nodes, under clients that are in the middle of their work."""

import json
from itertools import islice
from pathlib import Path

import pytest

from integration.backup.commands import api_url, channel_of, succeed
from integration.harness import ANSWER_S_MAX, Cluster

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

COUNT, PREFETCH = 300, 20


def test_consumer_and_reader_go_on_across_moves_and_a_failover(tmp_path: Path) -> None:
    with Cluster(tmp_path, settings={"shards": 3}) as cluster:
        node, url = cluster.nodes[0], ("--url", api_url(cluster.nodes[1]))
        with channel_of(node.url) as jobs, channel_of(node.url) as events:
            for name, channel, kind in (("jobs", jobs, "quorum"), ("events", events, "stream")):
                channel.queue_declare(name, durable=True, arguments={"x-queue-type": kind})
                channel.queue_bind(name, "amq.fanout")
                channel.basic_qos(prefetch_count=PREFETCH)
            unconfirmed = jobs.connection.channel()
            for number in range(COUNT - 1):
                unconfirmed.basic_publish("amq.fanout", "", b"%-1000d" % number)
            first = {"x-stream-offset": "first"}
            consumers = {
                jobs: jobs.consume("jobs", inactivity_timeout=ANSWER_S_MAX),
                events: events.consume("events", arguments=first, inactivity_timeout=ANSWER_S_MAX),
            }
            got = {channel: list(islice(each, PREFETCH)) for channel, each in consumers.items()}
            target = min({1, 2, 3} - {queue["shard"] for queue in node.api("GET", "queues")})

            succeed("queues", "move", "jobs", "--to-shard", str(target), *url)
            succeed("queues", "move", "events", "--with", "jobs", *url)
            succeed("disks", "shrink", *url)
            disks = json.loads(succeed("disks", "--json", *url))
            assert [(each["shrink"], each["used_bytes"] > 0) for each in disks] == [("done", True)] * 3
            assert [queue["shard"] for queue in node.api("GET", "queues")] == [target] * 2
            jobs.basic_publish("amq.fanout", "", b"%d" % (COUNT - 1))
            leader = cluster.wait_leader(target)
            (cluster.nodes[1] if leader is node else leader).kill()

            for channel, consumer in consumers.items():
                channel.basic_ack(PREFETCH, multiple=True)
                for delivery in islice(consumer, COUNT - PREFETCH):
                    got[channel].append(delivery)
                    channel.basic_ack(delivery[0].delivery_tag)
                seen = [
                    (method.delivery_tag, method.redelivered, int(body)) for method, _, body in got[channel]
                ]
                assert seen == [(number + 1, False, number) for number in range(COUNT)]
            assert [each.headers["x-stream-offset"] for _, each, _ in got[events]] == list(range(COUNT))
            jobs.queue_declare("jobs", passive=True)  # its answer follows the acks
            assert node.api("GET", "queues/%2F/jobs")["messages"] == 0
