"""The path of a message is the one that ARCHITECTURE.md describes."""

import re
import sys
from pathlib import Path
from types import FrameType

import pytest

from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin, Write
from node.session.publishing.sorter import COMPILED
from tests.node.single_node import SingleNode
from tests.session.client import Client, content

ROOT = Path(__file__).parents[2]
HOPS = 10
COUNTED = ("node/connection/", "node/session/", "node/broker/queues/", "node/protocols/amqp091/connection/")
OF_EACH_TURN = ("Frontend.take_output", "Frontend.has_pending_work", "QueueMachine.serves")
CALLS_MAX = 96


def _documented_hops() -> list[tuple[str, str]]:
    """File and function of each hop on the page."""
    page = (ROOT / "ARCHITECTURE.md").read_text()
    section = page.split("## One message, from publish to confirm")[1].split("\n## ")[0]
    return re.findall(r"(?m)^\d+\. `([\w/]+\.py)`: `([\w.]+)`", section)


class _Node(SingleNode):
    """A node with one client."""

    def __init__(self) -> None:
        super().__init__()
        self.client = Client(1, self._receive)
        self.core.frontend.connect(AmqpSession, 1, "", loopback=True)

    def _receive(self, client: Client, data: bytes) -> None:
        self.core.frontend.receive(client.conn, data)
        while self.core.has_pending_work():
            turn = self.core.flush(self.now_ms)
            if turn.writes:
                self.disk.submit(turn.number, turn.writes)
                self.core.persisted(self.disk.sync())
            for output in turn.outputs:
                if isinstance(output, Write):
                    client.feed(output.chunks)
                elif isinstance(output, CheckLogin):
                    self.core.frontend.login_result(output.conn, Identity(output.user))


def _publisher() -> Client:
    client = _Node().client
    client.login().open()
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    client.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    client.publish("q", b"the first message finds the plan")
    client.take()
    return client


def _calls(client: Client, data: bytes) -> list[tuple[str, str]]:
    """File and function of each call that these bytes of a client cause."""
    called: list[tuple[str, str]] = []

    def record(frame: FrameType, event: str, _arg: object) -> None:
        if event == "call":
            called.append((frame.f_code.co_filename.removeprefix(f"{ROOT}/"), frame.f_code.co_qualname))

    before = sys.getprofile()
    sys.setprofile(record)
    try:
        client.write(data)
    finally:
        sys.setprofile(before)
    return called


def test_publish_takes_the_documented_hops_in_order() -> None:
    """Ten hops from the bytes of basic.publish to those of its confirm."""
    client = _publisher()
    called = dict.fromkeys(_calls(client, content(1, "q", b"the second one is plain")))
    assert client.take_methods() == [m.BasicAck(2, multiple=False)]
    hops = _documented_hops()
    assert len(hops) == HOPS
    assert [call for call in called if call in hops] == hops


@pytest.mark.skipif(not COMPILED, reason="the reference codec takes calls of its own")
def test_a_single_message_takes_few_calls_in_the_sessions_and_the_queue_machine() -> None:
    """It is published, confirmed, delivered and acked. Each call meets cold caches, so each one counts."""
    client = _publisher()
    client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
    client.send(1, m.BasicConsume(queue="q"))
    client.send(1, m.BasicAck(1, multiple=False))
    client.take()
    called = _calls(client, content(1, "q", b"plain"))
    assert {type(each) for each in client.take_methods()} == {m.BasicDeliver, m.BasicAck}
    called += _calls(client, m.method_frame(1, m.BasicAck(2, multiple=False)))
    assert ("node/broker/queues/handlers/acks.py", "settle") in called
    own = [name for file, name in called if file.startswith(COUNTED) and name not in OF_EACH_TURN]
    assert len(own) <= CALLS_MAX, own
