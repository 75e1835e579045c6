"""A consumer knows its client by a writer only: it speaks no protocol of its own."""

from typing import Any

from node.broker.effects import Slice
from node.broker.queues import commands
from node.protocols.amqp091.wire import methods as m
from node.session.clients.client import ClientSession
from node.session.delivery.consumer import ClientConsumer
from node.session.delivery.send_limits import State
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched

PREFETCH = 10


class Notes:
    """Writes down which messages of the log a client would get."""

    limit = None

    def __init__(self, session: ClientSession) -> None:
        self.session = session
        self.got: list[int] = []
        self.cancels = 0

    def write(self, consumer: ClientConsumer, piece: Slice) -> None:
        self.got += range(piece.first_id, piece.first_id + piece.count)

    def cancelled(self, consumer: ClientConsumer) -> None:
        self.cancels += 1


def _session(broker: Loopback) -> Any:
    return broker.frontend._sessions[broker.connect().login().conn]


def _subscribed(broker: Loopback, writer: Notes) -> ClientConsumer:
    """A consumer of q that belongs to no channel."""
    record = broker.metadata.topology.queue("/", "q")
    assert record is not None
    consumers = broker.frontend._context.consumers
    consumer = ClientConsumer(
        consumers,
        broker.next_id(),
        record.group,
        writer,
        "kept",
        b"",
        no_ack=False,
        window=PREFETCH,
        prefetch=PREFETCH,
    )
    consumers.by_id[consumer.id] = consumer
    options: Any = {"prefetch": PREFETCH, "no_ack": False, "exclusive": False, "priority": 0}
    attach = commands.attach(0, broker.next_id(), consumer.id, record.uid, **options)
    broker.submit(record.group, attach)
    broker.run()
    return consumer


def test_consumer_with_a_closed_window_gets_nothing_until_it_is_resized() -> None:
    broker = Loopback()
    client = ready(broker)
    writer = Notes(_session(broker))
    client.publish("q", b"0")
    consumer = _subscribed(broker, writer)
    consumer.close_window()
    client.publish("q", b"1")
    assert (consumer.limits.state, len(writer.got)) == (State.NO_CREDIT, 1)
    consumer.resize(PREFETCH)
    broker.run()
    assert (consumer.limits.state, len(writer.got)) == (State.ACTIVE, 2)


def test_ended_consumer_stays_ended() -> None:
    """A shared prefetch resizes the consumers whose windows it has closed, also one that was cancelled since."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"0")
    consumer = _subscribed(broker, Notes(_session(broker)))
    consumer.close_window()
    consumer.end()
    consumer.resize(PREFETCH + 1)
    client.publish("q", b"1")
    assert (consumer.limits.state, consumer.writer) == (State.ENDED, None)
    assert ready_count(watched(broker)) == 1


def test_writer_is_notified_that_the_queue_is_gone() -> None:
    broker = Loopback()
    client = ready(broker)
    writer = Notes(_session(broker))
    client.publish("q", b"1")
    _subscribed(broker, writer)
    client.send(1, m.QueueDelete(queue="q"))
    assert writer.cancels == 1
