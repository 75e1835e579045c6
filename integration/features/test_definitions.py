"""Definitions go from RabbitMQ to Warren, and back."""

import json
from collections.abc import Iterator

import pika
import pika.exceptions
import pytest

from bench.rabbitmq import Missing
from integration.clients.blocking import Client
from integration.differential.brokers import Address, rabbitmq
from integration.features.exported import EXPORTED
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, temporary_directory, wait_for
from integration.helpers.failover_scenario import confirming

LOGINS = (
    ("anna", "old secret", "shop"),
    ("cy", "pä$$ wörd", "pr/obe"),
    ("sha512", "p-sha512", "/"),
    ("md5", "p-md5", "/"),
    ("guest", "guest", "/"),
)
PLUGINS = (
    "rabbitmq_consistent_hash_exchange",
    "rabbitmq_random_exchange",
    "rabbitmq_sharding",
    "rabbitmq_federation",
    "rabbitmq_shovel",
)
"""Without them, RabbitMQ does not import what belongs to them."""


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """A node that imports the file at its start."""
    settings = {"definitions": str(EXPORTED), "link_targets": "none"}
    with temporary_directory() as directory, Cluster(directory, nodes=1, settings=settings) as cluster:
        wait_for(lambda: len(cluster.nodes[0].api("GET", "queues")) > 1, ANSWER_S_MAX)
        yield cluster.nodes[0]


def assert_moved(address: Address) -> None:
    """Users log in with their old passwords, and messages find their way."""
    host, port = address
    for user, password, vhost in LOGINS:
        where = pika.ConnectionParameters(host, port, vhost, pika.PlainCredentials(user, password))
        pika.Connection(where).close()
    where = pika.ConnectionParameters(host, port, "shop", pika.PlainCredentials("sha512", "p-sha512"))
    with Client(where) as client:
        # It would come back if no queue wanted it. A policy lets it expire soon, so nobody looks for it.
        confirming(client).basic_publish("x topic", "a.b", b"routed", mandatory=True)
    with pytest.raises(pika.exceptions.AMQPConnectionError):
        pika.Connection(pika.ConnectionParameters(host, port, "/", pika.PlainCredentials("bo", "")))


def test_rabbitmq_moves_to_warren(node: Node) -> None:
    assert_moved((HOST, node.amqp))
    plan = node.api("POST", "definitions?dry_run=true", json.loads(EXPORTED.read_text()))
    assert plan["changes"] == []
    assert plan["left_out"] == []


def test_warren_moves_to_rabbitmq(node: Node) -> None:
    """RabbitMQ imports all that Warren exports, but for the policies of mirrored queues, which the export names."""
    with temporary_directory() as directory:
        directory.chmod(0o755)  # RabbitMQ has a user of its own
        file = directory / "definitions.json"
        exported = node.api("GET", "definitions")
        exported["policies"] = [each for each in exported["policies"] if "ha-mode" not in each["definition"]]
        # Its shovels and upstreams would dial hosts that are not the test's.
        exported["parameters"] = [
            each for each in exported["parameters"] if "amqp://" not in json.dumps(each)
        ]
        file.write_text(json.dumps(exported))
        try:
            with rabbitmq(PLUGINS, [f"load_definitions = {file}"]) as address:
                assert_moved(address)
        except Missing as error:
            pytest.skip(str(error))
