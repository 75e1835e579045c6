"""A paused queue: its clients get nothing, and their nodes return all that was not sent."""

from typing import Any

import pytest

from node.broker.queues.commands import pause_queue
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready, ready_count, watched


def set_pause(broker: Loopback, *, is_paused: bool) -> None:
    """Somebody on another node pauses the consumers of q, or lets them go on."""
    record = broker.metadata.topology.queue("/", "q")
    assert record is not None
    broker.submit_elsewhere(record.group, pause_queue(0, record.uid, is_paused=is_paused, by="ann"))
    broker.run()


def bodies(client: Client) -> list[Any]:
    return [item.body for item in client.take()]


def test_client_that_acks_gets_nothing_of_a_paused_queue() -> None:
    """Its read-ahead goes back, and comes again in order."""
    broker = Loopback()
    client = ready(broker)
    client.call(m.BasicQos(prefetch_count=2), m.BasicQosOk)
    client.call(m.BasicConsume(queue="q"), m.BasicConsumeOk)
    client.publish("q", *[b"%d" % number for number in range(9)])
    client.send(1, m.BasicAck(2, multiple=True))
    assert bodies(client) == [b"0", b"1", b"2", b"3"]
    set_pause(broker, is_paused=True)
    client.send(1, m.BasicAck(4, multiple=True))
    broker.tick(50)
    assert bodies(client) == []
    assert ready_count(watched(broker)) == 5
    set_pause(broker, is_paused=False)
    assert bodies(client) == [b"4", b"5"]


@pytest.mark.parametrize("no_ack", [False, True])
def test_messages_that_wait_for_the_socket_go_back(no_ack: bool) -> None:
    """The client may have any number of messages, but it does not read them."""
    broker = Loopback()
    client, watch = ready(broker), watched(broker)
    client.call(m.BasicConsume(queue="q", no_ack=no_ack), m.BasicConsumeOk)
    broker.writable(client, is_writable=False)
    watch.publish("q", b"1", b"2", channel=9)
    assert ready_count(watch) == 0
    set_pause(broker, is_paused=True)
    assert ready_count(watch) == 2
    broker.writable(client, is_writable=True)
    assert bodies(client) == []
    set_pause(broker, is_paused=False)
    assert bodies(client) == [b"1", b"2"]


def test_basic_get_finds_nothing_in_a_paused_queue() -> None:
    """This holds as well if messages were read ahead for the client."""
    broker = Loopback()
    client = ready(broker)
    client.publish("q", *[b"x"] * 9)
    for _ in range(3):
        client.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetOk)
    set_pause(broker, is_paused=True)
    client.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetEmpty)
    assert ready_count(watched(broker)) == 6
    set_pause(broker, is_paused=False)
    client.call(m.BasicGet(queue="q", no_ack=True), m.BasicGetOk)
