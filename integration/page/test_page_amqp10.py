"""An AMQP 1.0 client and its messages on the management page, in a real Chromium, through another node."""

import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from integration.harness import ANSWER_S_MAX, HOST, Cluster, wait_for
from integration.page.browser import needs_browser, run_scenario
from node.protocols.amqp10.wire import performatives as p
from node.protocols.amqp10.wire.sections import Message, Properties, value_body
from tests.protocols.amqp10.client import Client, control_message

SCRIPT = "<img src=x onerror=alert(4)>"


@needs_browser
@pytest.mark.long
def test_sessions_links_and_values(tmp_path: Path) -> None:
    with (
        Cluster(tmp_path, 2, {"shards": 1, "heartbeat_s": 0}) as cluster,
        socket.create_connection((HOST, cluster.nodes[1].amqp), ANSWER_S_MAX) as sock,
    ):

        def exchange_until(is_reached: Callable[[], object]) -> None:
            sock.sendall(client.data_to_send())
            while not is_reached():
                data = sock.recv(1 << 16)
                assert data, client.closed
                client.receive_data(data)

        client = Client()
        client.connect(container_id=SCRIPT)
        session, _ = client.begin(), client.begin()
        sender, _ = session.sender("quotes", name=SCRIPT), session.sender(None, name="replies")
        receiver = session.receiver("quotes", 1, name="worker")
        exchange_until(lambda: sender.credit)
        for value in ("green tea", {"cups": 2, "kinds": ["green", "black"]}):
            sender.send(Message(properties=Properties(subject=SCRIPT), body=value_body(value)))
        exchange_until(lambda: receiver.deliveries and len(sender.outcomes) == 2)
        coordinator = session.sender(p.Coordinator(), name="control")
        exchange_until(lambda: coordinator.credit)
        declared = coordinator.send(control_message(p.Declare()))
        exchange_until(lambda: coordinator.outcomes)
        sender.send(Message(body=value_body("uncommitted")), txn=coordinator.outcomes[declared].txn_id)
        exchange_until(lambda: len(sender.outcomes) == 3)
        assert "AMQP 1-0" in cluster.nodes[0].command("connections").stdout
        assert "green tea" in cluster.nodes[0].command("browse", "quotes").stdout
        run_scenario("amqp10", cluster.nodes[0])
        cluster.nodes[0].api("PUT", "queues/%2F/parked", {"durable": True})
        cluster.nodes[0].command("move", "quotes", "--to", "parked", "--text", "cups")
        (moved,) = wait_for(
            lambda: cluster.nodes[0].api("GET", "queues/%2F/parked/messages")["messages"], ANSWER_S_MAX
        )
        assert moved["amqp10"]["properties"] == {"subject": SCRIPT}
