"""A consumer without a prefetch does not take a long queue into memory, and gets all messages in the end."""

import pytest

from node.protocols.amqp091.wire import methods as m
from node.session.flow_control import windows
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched


@pytest.fixture(autouse=True)
def small_bounds(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(windows, "SLICES_MAX", 4)
    monkeypatch.setattr(windows, "NARROW_WINDOW", 2)


def _consumer(broker: Loopback) -> Client:
    client = ready(broker)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    return client


def _publish(broker: Loopback, publisher: Client, count: int) -> list[bytes]:
    bodies = [b"%d" % number for number in range(count)]
    for body in bodies:
        publisher.publish("q", body, channel=9)
        broker.tick(50)
    return bodies


def test_messages_stay_in_the_queue_while_many_are_not_sent() -> None:
    """The client gets them all when it reads again, without an ack."""
    broker = Loopback()
    consumer, other = _consumer(broker), watched(broker)
    broker.writable(consumer, is_writable=False)
    bodies = _publish(broker, other, 9)
    assert ready_count(other) == 4
    broker.writable(consumer, is_writable=True)
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies


def test_consumer_must_settle_messages_while_memory_is_low() -> None:
    """Consuming goes on, and the end of the alarm lifts the limit."""
    broker = Loopback()
    consumer, other = _consumer(broker), watched(broker)
    other.publish("q", b"a", b"b", b"c", channel=9)
    broker.frontend.set_shortage(None, is_low_on_memory=True)
    broker.tick(50)
    bodies = _publish(broker, other, 5)
    assert len(consumer.take()) == 3
    consumer.send(1, m.BasicAck(3, multiple=True))
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies[:2]
    broker.frontend.set_shortage(None)
    broker.tick(50)
    assert [item.body for item in consumer.take()] == bodies[2:]
