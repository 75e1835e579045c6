"""Shovels in real nodes: the manual's steps, a restore, restarts, and RabbitMQ at the other end."""

import json
import os
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pika
import pytest

from bench.rabbitmq import Missing
from integration.backup.commands import succeed
from integration.clients.blocking import Client
from integration.differential.brokers import rabbitmq
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, wait_for
from integration.helpers.failover_scenario import confirming
from tests.docs.manual import find_block
from tests.links.managed import numbered, value_of


def shovel(node: Node, name: str, **keys: object) -> None:
    node.api("PUT", f"parameters/shovel/%2F/{name}", {"value": value_of(**keys)})


def await_links(node: Node, field: str, *values: object) -> None:
    def shown() -> tuple[object, ...]:
        return tuple(row[field] for row in node.api("GET", "links"))

    assert wait_for(lambda: shown() == values, ANSWER_S_MAX), node.api("GET", "links")


def publish(port: int, exchange: str, key: str, bodies: list[bytes]) -> None:
    with Client(pika.ConnectionParameters(HOST, port)) as client:
        channel = confirming(client)
        for body in bodies:
            channel.basic_publish(exchange, key, body)


def take(node: Node, queue: str) -> list[bytes]:
    request = {"count": 1000, "ackmode": "ack_requeue_false", "encoding": "auto"}
    return [each["payload"].encode() for each in node.api("POST", f"queues/%2F/{queue}/get", request)]


def test_the_steps_of_the_manual(tmp_path: Path) -> None:
    create = find_block("docs/operations/links.md", "shovel/%2F/mover")
    delete = find_block("docs/operations/links.md", "warren links delete mover")
    with Cluster(tmp_path, nodes=1) as cluster:
        node = cluster.nodes[0]
        tools = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        env = {"PATH": tools, "WARREN_URL": f"http://guest:guest@{HOST}:{node.http}"}
        subprocess.run(["bash", "-euc", create], env=env, check=True)
        await_links(node, "state", "running")
        publish(node.amqp, "", "orders", numbered(3))
        await_links(node, "forwarded", 3)
        assert take(node, "archive") == numbered(3)
        subprocess.run(["bash", "-euc", delete], env=env, check=True)
        await_links(node, "name")


@pytest.mark.long
def test_a_restore_starts_no_shovel(tmp_path: Path) -> None:
    """Not even one that the definitions file of both clusters has."""
    file = tmp_path / "definitions.json"
    parameter = {"vhost": "/", "component": "shovel", "name": "s", "value": value_of()}
    file.write_text(json.dumps({"parameters": [parameter]}))
    settings = {"definitions": str(file)}
    with Cluster(tmp_path / "old", nodes=1, settings=settings) as cluster:
        await_links(cluster.nodes[0], "state", "running")
        cluster.nodes[0].command("backup", str(tmp_path / "backups")).check_returncode()
    restored = Cluster(tmp_path / "new", nodes=1, settings=settings)
    node = restored.nodes[0]
    succeed("restore", tmp_path / "backups", "--config", node.file)
    with restored:
        await_links(node, "state", "paused")
        node.api("DELETE", "links/%2F/shovel/s/pause")
        await_links(node, "state", "running")


@pytest.mark.long
def test_a_shovel_moves_its_count_although_its_node_is_killed(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        first = cluster.nodes[0]
        for queue in ("in", "out"):
            first.api("PUT", f"queues/%2F/{queue}", {"durable": True})
        publish(first.amqp, "", "in", numbered(1500))
        shovel(first, "once", src_delete_after=1000, src_prefetch_count=2)
        assert wait_for(lambda: any(row["forwarded"] for row in first.api("GET", "links")), ANSWER_S_MAX)
        (row,) = first.api("GET", "links")
        cluster[row["node"]].kill()
        assert row["remaining"] > 0
        other = next(node for node in cluster.nodes if node is not cluster[row["node"]])
        await_links(other, "name")
        assert (take(other, "out"), take(other, "in")) == (numbered(1000), numbered(1500)[1000:])


@pytest.mark.long
def test_restarts_neither_double_a_shovel_nor_revive_one(tmp_path: Path) -> None:
    with Cluster(tmp_path) as cluster:
        first = cluster.nodes[0]
        shovel(first, "once", src_delete_after="queue-length")
        await_links(first, "name")
        first.api("DELETE", "queues/%2F/in")
        shovel(first, "tap", src_queue=None, src_exchange="amq.fanout")
        await_links(first, "state", "running")
        for number, node in enumerate(cluster.nodes):
            node.stop()
            publish(cluster.nodes[number - 1].amqp, "amq.fanout", "", numbered(50))
            cluster.restart(node)
        await_links(first, "forwarded", 150)
        assert take(first, "out") == 3 * numbered(50)
        owner = cluster[wait_for(lambda: first.api("GET", "links")[0]["node"], ANSWER_S_MAX)]
        other = next(node for node in cluster.nodes if node is not owner)
        other.api("DELETE", "shovels/vhost/%2F/tap")
        assert wait_for(
            lambda: [queue["name"] for queue in first.api("GET", "queues")] == ["out"], ANSWER_S_MAX
        )


@pytest.mark.long
def test_to_rabbitmq_and_back(tmp_path: Path) -> None:
    with ExitStack() as stack:
        try:
            host, port = stack.enter_context(rabbitmq())
        except Missing as error:
            pytest.skip(str(error))
        node, far = stack.enter_context(Cluster(tmp_path, nodes=1)).nodes[0], f"amqp://{host}:{port}"
        shovel(node, "away", dest_uri=far, dest_queue=None, dest_exchange="amq.fanout")
        await_links(node, "state", "running")
        publish(node.amqp, "", "in", numbered(100))
        await_links(node, "state", "blocked")
        shovel(node, "back", src_uri=far, src_queue=None, src_exchange="amq.fanout")
        await_links(node, "forwarded", 100, 100)
        assert take(node, "out") == numbered(100)
