"""A message never arrived, and `warren trace` says why: for each reason, and for a publisher of each protocol."""

from pathlib import Path
from typing import Any

import pika
import pytest

from integration.differential.pairs.clients import CLIENTS, Amqp091, Ports
from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node, claim_ports, wait_for
from node.message.properties import BasicProperties
from node.protocols.amqp10.wire.types import Described, Ulong, encode

pytestmark = pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")

QUEUES: dict[str, dict[str, Any]] = {
    "expired": {"x-message-ttl": 1},
    "maxlen": {"x-max-length": 0},
    "rejected": {},
    "delivery_limit": {"x-queue-type": "quorum", "x-delivery-limit": 0},
}
MARKED: dict[str, Any] = {
    "amqp091": (BasicProperties(correlation_id="amqp091", headers={"x-trace": 1}), b"body"),
    "amqp10": b"".join(
        encode(Described(Ulong(section), value))
        for section, value in ((0x73, ["amqp10"]), (0x74, {"x-trace": True}), (0x75, b"body"))
    ),
    "mqtt": ([("correlation_data", b"mqtt"), ("user_property", ("x-trace", "1"))], b"body"),
    "stomp": ({"amqp-message-id": "stomp", "x-trace": "1"}, b"body"),
}


def events(node: Node, wanted: str) -> list[str]:
    return [each["event"] for each in node.api("GET", f"trace?id={wanted}")["events"]]


def test_command_names_the_queue_and_the_reason(cluster: Cluster) -> None:
    with pika.BlockingConnection(pika.URLParameters(cluster["n1"].url)) as connection:
        channel = connection.channel()
        channel.confirm_delivery()
        for number, (reason, arguments) in enumerate(QUEUES.items()):
            channel.queue_declare(f"queue-{number}", durable=True, arguments=arguments)
            channel.basic_publish("", f"queue-{number}", b"", pika.BasicProperties(message_id=f"id-{number}"))
            if reason in ("rejected", "delivery_limit"):
                tag = channel.basic_get(f"queue-{number}")[0].delivery_tag
                channel.basic_reject(tag, requeue=reason != "rejected")
        channel.basic_publish("amq.direct", "queue-4", b"", pika.BasicProperties(message_id="id-4"))
        channel.basic_publish("", "queue-2", b"", pika.BasicProperties(message_id="\x1b[2J"))
    node = cluster["n2"]
    for number, reason in enumerate((*QUEUES, "unroutable")):
        assert wait_for(lambda wanted=f"id-{number}": events(node, wanted), ANSWER_S_MAX) == [reason]
        printed = node.command("trace", f"id-{number}").stdout
        assert f"queue-{number}" in printed
        assert reason in printed.splitlines()[0]
    waiting = node.command("trace", "\x1b[2J").stdout
    assert waiting.startswith("It is ready at position 1 in queue 'queue-2'")
    assert "\x1b" not in waiting
    assert "does not prove that it never arrived" in node.command("trace", "unknown").stdout
    assert len(node.command("trace").stdout.splitlines()) == 6


def test_command_adds_lists_and_ends_a_rule(cluster: Cluster) -> None:
    node = cluster["n3"]
    assert node.command("trace", "--key", "a.#").returncode == 1
    assert node.command("trace", "--follow", "r", "--key", "a.#").returncode == 0
    assert "a.#" in cluster["n1"].command("trace", "--rules").stdout
    assert node.command("trace", "--end", "r").returncode == 0
    assert node.command("trace", "--rules").stdout == "no rules\n"


@pytest.mark.long
def test_header_chooses_a_message_in_each_protocol(tmp_path: Path) -> None:
    lock, port = claim_ports(2)
    with lock, Cluster(tmp_path, 1, {"mqtt": f"{HOST}:{port}", "stomp": f"{HOST}:{port + 1}"}) as cluster:
        node = cluster["n1"]
        ports = Ports(node.amqp, port, port + 1)
        for name, kind in CLIENTS.items():
            owner, consumer, publisher = Amqp091(ports, name), Amqp091(ports, name), kind(ports, name)
            owner.declare(name)
            consumer.subscribe(name)
            publisher.publish(MARKED[name])
            assert "header:x-trace" in consumer.receive()
            assert wait_for(lambda wanted=name: "acked" in events(node, wanted), ANSWER_S_MAX)
            assert set(events(node, name)) == {"published", "arrived", "confirmed", "delivered", "acked"}
            for client in (owner, consumer, publisher):
                client.close()
