"""Any `Publisher` can publish: the publish path needs no channel, and no AMQP."""

from typing import Any

from node.protocols.amqp091.wire.codec import scan
from node.protocols.amqp091.wire.scan_items import PUBLISH
from node.session.flow_control.accounting import charged_bytes
from node.session.monitoring.counters import Traffic
from node.session.publishing.publish import publish
from tests.session.client import content
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched


class Notes:
    """A publisher that records its confirms and returns."""

    transaction = None
    reply_to = ""

    def __init__(self, session: Any) -> None:
        self.session = session
        self.in_flight = 0
        self.traffic = Traffic(0)
        self.confirmed: list[tuple[int, int]] = []
        self.returned = 0

    def confirm(self, ranges: list[tuple[int, int]], *, ok: bool = True) -> None:
        assert ok
        self.confirmed += ranges

    def return_unroutable(self, count: int, packed: bytes) -> None:
        self.returned += count

    def answer_received(self) -> None:
        self.in_flight -= 1


def _runs(*keys: str, mandatory: bool = False) -> Any:
    """What the codec makes of messages with these routing keys."""
    (item,), _ = scan(b"".join(content(1, key, b"x", mandatory=mandatory) for key in keys), 0, 1 << 20)
    assert item[0] == PUBLISH
    return item[2]


def _publisher(broker: Loopback) -> Notes:
    return Notes(broker.frontend._sessions[broker.connect().login().conn])


def _publish(publisher: Notes, runs: Any, *, is_current: bool = False) -> int:
    publisher.session.charge(charged_bytes(runs))
    return publish(publisher, runs, 1, is_current=is_current)


def test_publisher_is_charged_until_it_is_confirmed() -> None:
    broker = Loopback()
    ready(broker)
    publisher = _publisher(broker)
    assert _publish(publisher, _runs("q", "q")) == 1
    assert (publisher.in_flight, publisher.confirmed) == (1, [])
    assert broker.frontend.pending_bytes > 0
    broker.run()
    assert (publisher.in_flight, publisher.confirmed) == (0, [(1, 2)])
    assert broker.frontend.pending_bytes == 0
    assert ready_count(watched(broker)) == 2


def test_publish_stops_at_a_run_for_which_this_node_knows_no_queue() -> None:
    """The rest is for the publisher to send when the topology is current; then it comes back, or is dropped."""
    broker = Loopback()
    ready(broker)
    publisher = _publisher(broker)
    runs = _runs("q", "nowhere", "q", mandatory=True)
    assert _publish(publisher, runs) == 1
    assert publish(publisher, runs[1:], 2, is_current=True) == 2
    broker.run()
    assert (publisher.returned, sorted(publisher.confirmed)) == (1, [(1, 1), (2, 2), (3, 3)])
    assert broker.frontend.pending_bytes == 0
