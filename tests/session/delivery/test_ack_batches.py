"""The acks that a node reads together reach their group as one command."""

import pytest

from node.broker.queues.commands import CommandKind
from node.protocols.amqp091.wire import methods as m
from tests.session.loopback import Loopback
from tests.session.ready import publisher, ready_count, watched

PREFETCH = 20


@pytest.mark.parametrize(("step", "multiple"), [(1, False), (1, True), (2, True), (-1, False)])
def test_acks_of_one_read_are_one_command(step: int, *, multiple: bool) -> None:
    broker = Loopback()
    publisher(broker).publish("q", *[b"x"] * PREFETCH)
    client = broker.connect().login().open()
    client.call(m.BasicQos(prefetch_count=PREFETCH), m.BasicQosOk)
    client.send(1, m.BasicConsume(queue="q"))
    broker.commands.clear()
    client.send(1, *[m.BasicAck(tag, multiple=multiple) for tag in range(1, PREFETCH)[::step]])
    assert [data[0] for _, data in broker.commands] == [CommandKind.SETTLE]
    broker.lose(client)
    assert ready_count(watched(broker)) == 1
