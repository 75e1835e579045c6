"""A queue's timer comes before each deadline of its consumers, although few entries look at all of them."""

from node.protocols.amqp091.wire import methods as m
from tests.counting import counted
from tests.session.client import Client
from tests.session.loopback import Loopback


def _open(broker: Loopback, consumer_count: int) -> Client:
    """Each consumer holds one message, for up to a minute."""
    client = broker.connect().login(capabilities=("consumer_cancel_notify",)).open()
    client.send(1, m.QueueDeclare(queue="q", durable=True, arguments={"x-consumer-timeout": 60_000}))
    client.send(1, m.BasicQos(prefetch_count=1), *[m.BasicConsume(queue="q")] * consumer_count)
    client.publish("q", *[b"held"] * consumer_count)
    client.take()
    return client


def _lines_of_a_message(consumer_count: int) -> int:
    broker = Loopback()
    client = _open(broker, consumer_count)
    broker.pass_time(10)
    with counted() as work:
        client.send(1, m.BasicAck(1))
        client.publish("q", b"next")
    assert [each.body for each in client.take()] == [b"next"]
    return work.lines


def test_message_costs_no_step_for_each_consumer_with_a_timeout() -> None:
    assert _lines_of_a_message(200) < _lines_of_a_message(20) + 100


def test_later_consumer_with_a_shorter_timeout_times_out_first() -> None:
    broker = Loopback()
    client = _open(broker, 3)
    client.send(1, m.BasicConsume(queue="q", consumer_tag="short", arguments={"x-consumer-timeout": 2_000}))
    broker.tick(1_000)
    client.publish("q", b"next")
    client.take()
    broker.tick(1_999)
    assert client.take_methods() == []
    broker.tick(1)
    assert [each.consumer_tag for each in client.take_methods() if type(each) is m.BasicCancel] == ["short"]
