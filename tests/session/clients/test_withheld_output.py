"""Output that waits for the leases after a long pause of the node."""

from node.protocols.amqp091.wire import methods as m
from tests.session.client import content
from tests.session.loopback import Loopback
from tests.session.ready import publisher

OTHER_GROUP = 99


def test_further_messages_stay_in_their_queue_while_output_is_withheld() -> None:
    """Otherwise a backlog would move into memory, and without acks it would be lost with the connection."""
    broker, lapsed = Loopback(), {OTHER_GROUP}
    frontend, sender, client = (
        broker.frontend,
        publisher(broker, queues=("q",)),
        broker.connect().login().open(),
    )
    client.call(m.BasicConsume(queue="q", no_ack=True), m.BasicConsumeOk)
    frontend.watch_leases(lapsed)
    frontend.receive(sender.conn, content(1, "q", b"first"))
    broker._apply()
    frontend.withhold_deliveries(frontend.take_output())
    broker.writable(client, is_writable=True)
    frontend.receive(sender.conn, content(1, "q", b"second"))
    broker.run()
    assert not client.take()
    assert [each.deliver_no_ack for each in frontend.counters.queues.values()] == [1]
    lapsed.clear()
    broker.tick(50)
    assert [each.body for each in client.take()] == [b"first", b"second"]
