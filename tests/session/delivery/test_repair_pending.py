"""Messages that this node's disk has damaged: their consumer waits until they are repaired from another node."""

from cluster.interfaces import LostEntry, RepairPending
from node.protocols.amqp091.wire import methods as m
from tests.session.internals import damaged
from tests.session.loopback import Loopback
from tests.session.ready import ready


def test_consumer_gets_all_in_order_when_a_damaged_message_is_back() -> None:
    """Until then it gets nothing, no delivery tag is used up, and the connection goes on."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1", b"2")
    group = damaged(broker, client)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    broker.tick(50)
    client.publish("q", b"3")
    assert client.take() == []
    client.call(m.QueueDeclare(queue="other"), m.QueueDeclareOk)
    del broker.damaged[group]
    broker.tick(50)
    got = [(item.method.delivery_tag, item.body) for item in client.take()]
    assert got == [(1, b"1"), (2, b"2"), (3, b"3")]


def test_consumer_that_waits_for_a_damaged_message_can_be_cancelled() -> None:
    """The message stays in the queue, for whoever comes when it can be read."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1")
    group = damaged(broker, client)
    client.call(m.BasicConsume(queue="q", consumer_tag="t"), m.BasicConsumeOk)
    client.call(m.BasicCancel(consumer_tag="t"), m.BasicCancelOk)
    del broker.damaged[group]
    broker.tick(50)
    assert client.take() == []
    client.send(1, m.BasicGet(queue="q", no_ack=True))
    assert [item.body for item in client.take()] == [b"1"]


def test_get_is_answered_when_the_damaged_message_is_back() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1")
    group = damaged(broker, client)
    client.send(1, m.BasicGet(queue="q", no_ack=False))
    broker.tick(50)
    assert client.take() == []
    del broker.damaged[group]
    broker.tick(50)
    (got,) = client.take()
    assert (got.method, got.body) == (m.BasicGetOk(1, exchange="", routing_key="q"), b"1")


def test_dead_letter_goes_on_when_the_damaged_message_is_back() -> None:
    broker = Loopback()
    client = ready(broker)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    client.call(m.QueueDeclare(queue="dying", durable=True, arguments=arguments), m.QueueDeclareOk)
    client.publish("dying", b"1")
    client.send(1, m.BasicGet(queue="dying"))
    client.take()
    record = broker.metadata.topology.queue("/", "dying")
    assert record is not None
    broker.damaged[record.group] = RepairPending
    client.send(1, m.BasicReject(1, requeue=False))
    assert client.call(m.QueueDeclare(queue="q", passive=True), m.QueueDeclareOk).message_count == 0
    del broker.damaged[record.group]
    broker.tick(50)
    assert client.call(m.QueueDeclare(queue="q", passive=True), m.QueueDeclareOk).message_count == 1


def test_consumer_goes_on_when_a_message_is_lost() -> None:
    """No node has a whole copy: the message leaves its queue, and those behind it are delivered."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1", b"2")
    group = damaged(broker, client)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    broker.damaged[group] = LostEntry
    broker.tick(50)
    del broker.damaged[group]
    client.publish("q", b"3")
    (got,) = client.take()
    assert (got.method.delivery_tag, got.body) == (1, b"3")
    assert broker.machines[group].counts(uid_of(broker))[1] == 1


def test_get_answers_with_the_next_message_when_one_is_lost() -> None:
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1")
    group = damaged(broker, client)
    broker.damaged[group] = LostEntry
    client.call(m.BasicGet(queue="q"), m.BasicGetEmpty)
    assert broker.machines[group].counts(uid_of(broker))[:2] == (0, 0)


def test_get_ends_with_404_when_its_queue_is_deleted_while_it_waits() -> None:
    """The message that it waits for went with the queue."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", b"1")
    damaged(broker, client)
    client.send(1, m.BasicGet(queue="q"))
    broker.connect().login().open().call(m.QueueDelete(queue="q"), m.QueueDeleteOk)
    assert client.take() == []
    broker.tick(50)
    assert [closed.reply_text for closed in client.take_methods()] == [
        "NOT_FOUND - no queue 'q' in vhost '/'"
    ]
    assert broker.faults == []


def test_lost_dead_letter_holds_up_no_other() -> None:
    broker = Loopback()
    client = ready(broker)
    arguments = {"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "q"}
    client.call(m.QueueDeclare(queue="dying", durable=True, arguments=arguments), m.QueueDeclareOk)
    client.publish("dying", b"1", b"2")
    record = broker.metadata.topology.queue("/", "dying")
    assert record is not None
    for is_lost in (True, False):
        client.send(1, m.BasicGet(queue="dying"))
        (got,) = client.take()
        if is_lost:
            broker.damaged[record.group] = LostEntry
        client.send(1, m.BasicReject(got.method.delivery_tag, requeue=False))
        broker.damaged.clear()
    client.send(1, m.BasicGet(queue="q", no_ack=True))
    assert [item.body for item in client.take()] == [b"2"]


def uid_of(broker: Loopback) -> int:
    """Of the queue q."""
    record = broker.metadata.topology.queue("/", "q")
    assert record is not None
    return record.uid
