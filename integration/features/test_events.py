"""`amq.rabbitmq.event` on a real cluster, and the address of a client behind a proxy."""

import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pika
import pytest
from pika import frame, spec

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node
from node.broker.events import ACTOR_HEADER, EVENT_EXCHANGE

PROXY = "127.0.0.5"
Events = Iterator[tuple[str, dict[str, Any]]]

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")


def connect(node: Node) -> Any:
    return pika.BlockingConnection(pika.URLParameters(node.url))


def listen(channel: Any, *patterns: str) -> Events:
    channel.queue_declare("audit", durable=True)
    for pattern in patterns:
        channel.queue_bind("audit", EVENT_EXCHANGE, pattern)
    deliveries = channel.consume("audit", auto_ack=True, inactivity_timeout=ANSWER_S_MAX)
    return ((method.routing_key, properties.headers) for method, properties, _ in deliveries)


def test_each_event_comes_once_also_when_the_leader_dies(tmp_path: Path) -> None:
    """The new leader of the metadata publishes the end of the old one's exclusive queue."""
    with Cluster(tmp_path, settings={"shards": 1}) as cluster:
        cluster["n1"].api("PUT", "global-parameters/ready", {"value": 1})  # waits until all nodes have met
        leader = cluster.wait_leader(0)
        first, second = [node for node in cluster.nodes if node is not leader]
        owner = connect(leader)
        with connect(first) as listening:
            events = listen(listening.channel(), "queue.*", "vhost.created")
            owner.channel().queue_declare("own", exclusive=True)
            seen = [next(events)]
            leader.kill()
            with pytest.raises(pika.exceptions.AMQPConnectionError):
                owner.sleep(30)
            seen.append(next(events))
            second.api("PUT", "vhosts/last")
            seen.append(next(events))
        assert [(key, headers["name"], headers[ACTOR_HEADER]) for key, headers in seen] == [
            ("queue.created", "own", "guest"),
            ("queue.deleted", "own", "rmq-internal"),
            ("vhost.created", "last", "guest"),
        ]


def test_guest_behind_a_proxy_is_refused_under_its_real_address(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1, settings={"shards": 1, "proxy_protocol_from": [PROXY]}) as cluster:
        node = cluster["n1"]
        with connect(node) as listening:
            events = listen(listening.channel(), "user.authentication.*")
            login = frame.Method(0, spec.Connection.StartOk({}, "PLAIN", "\0guest\0guest")).marshal()
            with socket.create_connection((HOST, node.amqp), source_address=(PROXY, 0)) as relayed:
                relayed.sendall(b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\nAMQP\x00\x00\x09\x01" + login)
                key, headers = next(events)
        assert (key, headers["peer_host"]) == ("user.authentication.failure", "{192,0,2,7}")
        assert "refused user 'guest' from 192.0.2.7:4000" in node.log()
