"""`warren replay` on real nodes."""

import json
import shlex
from itertools import islice
from pathlib import Path

import pytest
from pika.adapters.blocking_connection import BlockingChannel

from integration.backup.commands import api_url, channel_of, restored, succeed, take_all
from integration.harness import ANSWER_S_MAX, Cluster, Node, wait_for
from node.cli.main import main

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

BODIES = [b"%d" % number for number in range(600)]


def handle(channel: BlockingChannel, count: int) -> list[tuple[bytes, bool]]:
    got = []
    for method, _, body in islice(channel.consume("jobs", inactivity_timeout=ANSWER_S_MAX), count):
        got.append((body, method.redelivered))
        channel.basic_ack(method.delivery_tag)
    channel.queue_declare("jobs", passive=True)  # its answer follows the acks
    return got


def fill(channel: BlockingChannel) -> None:
    channel.queue_declare("jobs", durable=True, arguments={"x-retain-acked": "1h"})
    unconfirmed = channel.connection.channel()
    for body in BODIES:
        unconfirmed.basic_publish("", "jobs", body)
    channel.basic_qos(prefetch_count=20)
    handle(channel, len(BODIES))
    channel.cancel()


def test_replay_outlives_its_leader(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    def replay(node: Node, options: str = "", code: int = 0) -> str:
        assert main(["replay", "jobs", "--url", api_url(node), *shlex.split(options)]) == code
        return "".join(capsys.readouterr())

    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        leader = cluster.wait_leader(1)
        node = next(each for each in cluster.nodes if each is not leader)
        with channel_of(node.url) as channel:
            fill(channel)
            channel.basic_publish("", "jobs", b"new")
            assert "would replay 600 messages" in replay(node, "--since 1h --dry-run")
            assert "replaying 0 messages" in replay(node, "--since 2h --until 1h")
            assert "replaying 600 messages" in replay(leader, "--since 1h --id fix")
            assert "is running" in replay(node, "--since 1h", code=1)
            got = handle(channel, 10)
            assert json.loads(replay(node, "--json"))["replay"]["state"] == "running"
            leader.kill()
            got += handle(channel, 591)
            assert got == [*[(body, True) for body in BODIES], (b"new", False)]
            replay(node, "--since 1h --id fix --wait")
            assert "replay done: 600 of 600 delivered" in replay(node)
            cluster.restart(leader)
            assert "601 messages retained" in replay(leader)
            assert "dropped 0 messages" in replay(node, "--drop --until 1h")
            assert "would drop 601 messages" in replay(node, "--drop --dry-run")
            assert json.loads(replay(node, "--drop --json")) == {"deleted": 601}


@pytest.mark.long
def test_replay_goes_on_after_a_restore_and_through_a_shovel(tmp_path: Path) -> None:
    with Cluster(tmp_path / "old", nodes=1) as cluster, channel_of(cluster.nodes[0].url) as channel:
        fill(channel)
        succeed("replay", "jobs", "--since", "1h", "--url", api_url(cluster.nodes[0]))
        succeed("backup", tmp_path / "backups", "--url", api_url(cluster.nodes[0]))
    with (
        restored(tmp_path / "new", tmp_path / "backups", 1) as cluster,
        channel_of(cluster.nodes[0].url) as channel,
    ):
        node = cluster.nodes[0]
        channel.queue_declare("out", durable=True)
        value = {"src-uri": "amqp://", "src-queue": "jobs", "dest-uri": "amqp://", "dest-queue": "out"}
        node.api("PUT", "parameters/shovel/%2F/s", {"value": value})
        for options in ((), ("--since", "1h")):
            succeed("replay", "jobs", *options, "--wait", "--url", api_url(node))
            wait_for(lambda: not node.api("GET", "queues/%2F/jobs")["messages"], ANSWER_S_MAX)
            assert take_all(channel, "out") == BODIES
