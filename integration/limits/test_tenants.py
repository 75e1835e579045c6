"""A user or a virtual host that reaches its limits is slowed down, and nobody else is."""

import itertools
import queue
from collections.abc import Iterator
from pathlib import Path

import pika
import pytest

from integration.clients.blocking import Client
from integration.harness import HOST, Cluster, Node, wait_for
from integration.helpers.failover_scenario import ANSWER_S_MAX, confirming, declare, drain

LOUD, QUIET = "loud", "quiet"
MANY = 10_000
"""At the limited rate, half of them take longer than a test may."""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Two tenants, each with a virtual host and a user of the same name."""
    directory: Path = tmp_path_factory.mktemp("tenants")
    with Cluster(directory) as cluster:
        for name in (LOUD, QUIET):
            cluster.nodes[0].api("PUT", f"vhosts/{name}")
            cluster.nodes[0].api("PUT", f"users/{name}", {"password": name, "tags": ""})
            allowed = {"configure": ".*", "write": ".*", "read": ".*"}
            cluster.nodes[0].api("PUT", f"permissions/{name}/{name}", allowed)
        yield cluster


def _enter(node: Node, name: str) -> Client:
    login = pika.PlainCredentials(name, name)
    return Client(pika.ConnectionParameters(HOST, node.amqp, name, login))


def _ready(client: Client) -> int:
    return int(client.channel().queue_declare("q", passive=True).method.message_count)


def test_publish_rate_holds_back_one_tenant_until_it_is_lifted(cluster: Cluster) -> None:
    """Also when the leader of the metadata has died in between. Every message of the tenant arrives."""
    first = cluster.wait_leader(0)
    node, other = [node for node in cluster.nodes if node is not first]
    node.api("PUT", f"vhost-limits/{LOUD}/max-publish-rate", {"value": 20})
    loud, observer, quiet = _enter(node, LOUD), _enter(node, LOUD), _enter(node, QUIET)
    channel = loud.channel()
    declare(channel, "q")
    for _ in range(MANY):
        channel.basic_publish("", "q", b"x")
    sure = confirming(quiet)
    declare(sure, "q")
    for _ in range(50):
        sure.basic_publish("", "q", b"x")
    assert _ready(quiet) == 50
    assert _ready(observer) < MANY / 2
    first.kill()
    cluster.wait_leader(0)
    assert _ready(observer) < MANY / 2
    other.api("DELETE", f"vhost-limits/{LOUD}/max-publish-rate")
    assert wait_for(lambda: _ready(observer) == MANY, ANSWER_S_MAX)
    cluster.restart(first)
    for client in (loud, observer, quiet):
        client.close()


def test_full_virtual_host_waits_for_its_consumers(cluster: Cluster) -> None:
    """The publisher gets connection.blocked with the reason. The other tenant goes on, and so does the publisher once
    the quota allows.
    """
    first = cluster.wait_leader(1)
    node = next(node for node in cluster.nodes if node is not first)
    node.api("PUT", f"vhost-limits/{LOUD}/max-stored-bytes", {"value": 100_000})
    reasons: queue.SimpleQueue[str] = queue.SimpleQueue()
    loud, observer, quiet = _enter(node, LOUD), _enter(node, LOUD), _enter(node, QUIET)
    loud.on_blocked(reasons.put)
    channel, sure = loud.channel(), confirming(quiet)
    declare(channel, "full")
    numbers = itertools.count()

    def is_held_back() -> bool:
        for number in itertools.islice(numbers, 10):
            channel.basic_publish("", "full", b"%1000d" % number)
        return not reasons.empty()

    assert wait_for(is_held_back, ANSWER_S_MAX)
    assert "100000 bytes" in reasons.get()
    first.kill()
    cluster.wait_leader(1)
    declare(sure, "free")
    for _ in range(50):
        sure.basic_publish("", "free", bytes(10_000))
    channel.basic_publish("", "full", b"last")
    taking = observer.channel()
    taken: list[str] = []

    def has_all() -> bool:
        taken.extend(drain(taking, "full"))
        return taken[-1:] == ["last"]

    assert wait_for(has_all, ANSWER_S_MAX)
    assert taken[:-1] == [f"{number:1000}" for number in range(len(taken) - 1)]
    cluster.restart(first)
    for client in (loud, observer, quiet):
        client.close()
