"""The path of a message is the one that ARCHITECTURE.md describes."""

import re
import sys
from pathlib import Path
from types import FrameType

from node.protocols.amqp091.session.session import AmqpSession
from node.protocols.amqp091.wire import methods as m
from node.session.access.token_scopes import Identity
from node.session.interfaces import CheckLogin, Write
from tests.node.single_node import SingleNode
from tests.session.client import Client, content

ROOT = Path(__file__).parents[2]
HOPS = 10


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


def test_publish_takes_the_documented_hops_in_order() -> None:
    """Ten hops from the bytes of basic.publish to those of its confirm."""
    client = _Node().client
    client.login().open()
    client.call(m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk)
    client.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    client.publish("q", b"the first message finds the plan")
    client.take()
    data = content(1, "q", b"the second one is plain")
    called: dict[tuple[str, str], None] = {}

    def record(frame: FrameType, event: str, _arg: object) -> None:
        if event == "call":
            file = frame.f_code.co_filename.removeprefix(f"{ROOT}/")
            called.setdefault((file, frame.f_code.co_qualname))

    before = sys.getprofile()
    sys.setprofile(record)
    try:
        client.write(data)
    finally:
        sys.setprofile(before)
    assert client.take_methods() == [m.BasicAck(2, multiple=False)]
    hops = _documented_hops()
    assert len(hops) == HOPS
    assert [call for call in called if call in hops] == hops
