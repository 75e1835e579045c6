"""Nodes that die, stop or stay away: nothing confirmed is lost, and what cannot be done is said."""

import asyncio
import contextlib
import http.client
import socket
from pathlib import Path

import aio_pika
import aio_pika.exceptions
import pytest

from integration import nothing_lost
from integration.harness import ANSWER_S_MAX, HOST, READY_S_MAX, Cluster, Node, wait_for
from integration.nothing_lost import connected


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [
        nothing_lost.Options(messages=3_000, kills_min=3, kill_every_s=2.0),
        nothing_lost.Options(messages=600, kills_min=2, kill_every_s=2.0, kill_all=True, prefetch=1),
        nothing_lost.Options(messages=3_000, kills_min=1, kill_every_s=2.0, pause_leader_s=8.0),
        pytest.param(
            nothing_lost.Options(messages=3_000, kills_min=5, kill_every_s=3.0, stand_still=True),
            marks=pytest.mark.long,
        ),
        nothing_lost.Options(messages=3_000, rejoin_snapshot=True, queues=1, size=16_384, rate=500),
    ],
    ids=["one-node", "all-nodes", "paused-leader", "stand-still", "snapshot"],
)
def test_nothing_is_lost(options: nothing_lost.Options, tmp_path: Path) -> None:
    """The long script in a size for every day; see integration/helpers/history.py for what is checked."""
    options.directory = tmp_path
    result = nothing_lost.run(options)
    print(result.line())
    assert not result.errors, "\n".join(result.errors[:20])
    assert result.history.settled > 0, "no ack was ever proved"


def test_one_node_down_everything_goes_on(tmp_path: Path) -> None:
    """Declare, publish with confirms and consume on both nodes that stay, whoever led the queue's shard."""
    with Cluster(tmp_path) as cluster:
        for number, victim in enumerate(cluster.nodes):
            queue = f"one-down-{number}"
            with connected(victim) as channel:
                channel.queue_declare(queue, durable=True)  # placed on a shard that this node leads
                channel.confirm_delivery()
                channel.basic_publish(
                    "", queue, b"before", nothing_lost.pika.BasicProperties(delivery_mode=2)
                )
            victim.kill()
            first, second = (node for node in cluster.nodes if node is not victim)
            with connected(first) as source, connected(second) as target:
                source.queue_declare(f"{queue}-new", durable=True)
                source.confirm_delivery()
                for body in (b"1", b"2"):
                    source.basic_publish("", queue, body)
                    source.basic_publish("", f"{queue}-new", body)
                for name, wanted in ((queue, [b"before", b"1", b"2"]), (f"{queue}-new", [b"1", b"2"])):
                    assert target.take(name, len(wanted), within_s=ANSWER_S_MAX) == wanted
            cluster.restart(victim)


def test_two_nodes_down_nothing_is_promised(tmp_path: Path) -> None:
    """Without a majority no confirm is given and clients are sent away; the node serves again when a peer returns."""
    with Cluster(tmp_path) as cluster:
        survivor, other, third = cluster.nodes
        assert survivor.status()["failures_tolerated"] == 1
        asyncio.run(_publish_without_majority(cluster))
        assert [_probe(survivor, name) for name in ("live", "ready")] == [200, 503]
        assert "no_majority" in [alarm["name"] for alarm in survivor.status()["alarms"]]
        with socket.create_connection((HOST, survivor.amqp), ANSWER_S_MAX) as refused:
            assert refused.recv(1) == b""
        for node in cluster.members:
            node.resume()
        cluster.wait_ready([survivor, other])
        assert wait_for(lambda: _probe(survivor, "stoppable") == 503, ANSWER_S_MAX)
        cluster.restart(third)
        assert wait_for(lambda: _probe(survivor, "stoppable") == 200, ANSWER_S_MAX)
        with connected(third) as channel:
            assert channel.basic_get("two-down", auto_ack=True)[2] == b"confirmed"


async def _publish_without_majority(cluster: Cluster) -> None:
    survivor, other, third = cluster.nodes
    async with await aio_pika.connect(survivor.url) as connection:
        channel = await connection.channel(publisher_confirms=True)
        await channel.declare_queue("two-down", durable=True)
        await channel.default_exchange.publish(aio_pika.Message(b"confirmed"), "two-down")
        for node in (other, *cluster.storage_nodes[1:]):
            node.pause()
        third.kill()
        with pytest.raises(aio_pika.exceptions.ConnectionClosed, match="cut off from its cluster") as closed:
            await channel.default_exchange.publish(
                aio_pika.Message(b"waits"), "two-down", timeout=ANSWER_S_MAX
            )
        assert closed.value.args[0] == 320


def _probe(node: Node, name: str) -> int:
    with contextlib.closing(http.client.HTTPConnection(HOST, node.http, timeout=ANSWER_S_MAX)) as connection:
        connection.request("GET", f"/health/{name}")
        return connection.getresponse().status


def test_all_nodes_stopped_and_started(tmp_path: Path) -> None:
    """A cluster that was ended in order has everything when it starts again."""
    with Cluster(tmp_path) as cluster:
        with connected(cluster.nodes[0]) as channel:
            channel.queue_declare("kept", durable=True)
            channel.confirm_delivery()
            for number in range(100):
                channel.basic_publish("", "kept", b"%d" % number)
        assert {node.stop() for node in cluster.members} == {0}
        for node in cluster.members:
            node.start()
        cluster.wait_ready()
        with connected(cluster.nodes[2]) as channel:
            assert (
                wait_for(
                    lambda: channel.queue_declare("kept", passive=True).method.message_count, READY_S_MAX
                )
                == 100
            )
            got = [channel.basic_get("kept", auto_ack=True)[2] for _ in range(100)]
        assert [b"%d" % number for number in range(100)] == got
