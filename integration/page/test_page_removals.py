"""The management page removes and closes what its dialogs have named, in a real Chromium against one node."""

import socket
from collections.abc import Mapping
from contextlib import ExitStack
from pathlib import Path
from queue import SimpleQueue

import pika
import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, Node
from integration.helpers.raw_stomp import stomp_over
from integration.helpers.raw_stream import RawStream
from integration.mqtt.cluster import MqttCluster
from integration.mqtt.device import Device
from integration.nothing_lost import connected
from integration.page.browser import needs_browser, run_scenario
from tests.protocols.amqp10.client import Client
from tests.protocols.stream import frames

pytestmark = [needs_browser, pytest.mark.long]

REASON = "점검 중 für Zoë"


class AllProtocols(MqttCluster):
    def _write(self, node: Node, settings: Mapping[str, object]) -> None:
        ports = {"stream": f"{HOST}:{node.http + 10}", "stomp": f"{HOST}:{node.http + 15}"}
        super()._write(node, {**ports, **settings})


def test_queues_bindings_and_exchanges(tmp_path: Path) -> None:
    with Cluster(tmp_path, nodes=1) as cluster, connected(cluster.nodes[0]) as channel:
        commands = {
            "consume": lambda: channel.basic_consume("idle.b", lambda *_: None, consumer_tag="worker"),
            "cancel": lambda: channel.basic_cancel("worker"),
        }
        run_scenario("removals", cluster.nodes[0], commands)


def test_clients_of_each_protocol(tmp_path: Path) -> None:
    with AllProtocols(tmp_path, {"heartbeat_s": 0}, nodes=1) as cluster, ExitStack() as stack:
        node = cluster.nodes[0]
        _add_queues_and_sessions(node)
        ends: SimpleQueue[Exception] = SimpleQueue()

        def connect(name: str) -> None:
            parameters = pika.ConnectionParameters(
                HOST, node.amqp, heartbeat=0, client_properties={"connection_name": name}
            )
            stack.enter_context(pika.Connection(parameters, on_close_callback=lambda _, end: ends.put(end)))

        def open_socket(port: int) -> socket.socket:
            return stack.enter_context(socket.create_connection((HOST, port), ANSWER_S_MAX))

        for letter in "bbca":
            connect(f"worker-{letter}")
        amqp10, amqp10_socket = Client(), open_socket(node.amqp)
        amqp10.connect()
        amqp10.begin().receiver("/queues/jobs", 1)
        amqp10_socket.sendall(amqp10.data_to_send())
        stomp = stack.enter_context(stomp_over(open_socket(node.http + 15), is_web=False))
        assert stomp.login("login:guest", "passcode:guest", "host:/") == "CONNECTED"
        assert stomp.request("SUBSCRIBE", "id:1", "destination:/amq/queue/jobs", "receipt:1") == "RECEIPT"
        stream = stack.enter_context(RawStream(node))
        stream.call(frames.subscribe(5, 0, "events"))

        def check_amqp091() -> None:
            for _ in range(2):
                assert REASON in str(ends.get(timeout=ANSWER_S_MAX))

        def check_amqp10() -> None:
            while amqp10.closed is None:
                data = amqp10_socket.recv(1 << 16)
                assert data
                amqp10.receive_data(data)
            amqp10_socket.sendall(amqp10.data_to_send())
            assert REASON in amqp10.closed.error.description

        def check_stomp() -> None:
            error = stomp.frame().decode()
            assert error.startswith("ERROR") and REASON in error

        def check_stream() -> None:
            """It gets no Close, as in RabbitMQ, because Java's client would then not reconnect."""
            with pytest.raises(ConnectionError, match="closed without an answer"):
                stream.wait(frames.CLOSE)

        commands = {
            "connect": lambda: connect("worker-b"),
            "closed AMQP 0-9-1": check_amqp091,
            "closed AMQP 1-0": check_amqp10,
            "closed STOMP": check_stomp,
            "closed stream": check_stream,
        }
        run_scenario("clients", node, commands, REASON=REASON)
        assert node.command("audit").stdout.count(REASON) == 5


def _add_queues_and_sessions(node: Node) -> None:
    node.api("PUT", "queues/%2F/jobs", {"durable": True})
    node.api("PUT", "queues/%2F/events", {"durable": True, "arguments": {"x-queue-type": "stream"}})
    for name in ("door-1", "door-2"):
        with Device(node, name, is_persistent=True) as door:
            door.subscribe("doors/#")
