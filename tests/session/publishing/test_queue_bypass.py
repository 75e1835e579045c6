"""Messages bypass an exclusive queue if it would remove them at once. Their consumer gets the same."""

import random
from typing import Any

import pytest

from cluster.types import transient_group_of
from node.broker.queues import commands
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client, content
from tests.session.loopback import NODE, Loopback
from tests.sweeps import sweep


class AlwaysQueued(Loopback):
    """A broker in which every message goes through its queue."""

    def idle_consumer(self, uid: int) -> None:
        return None


def _clients(broker: Loopback) -> tuple[Client, Client]:
    owner, sender = broker.connect().login().open(), broker.connect().login().open()
    owner.call(m.QueueDeclare(queue="q", exclusive=True), m.QueueDeclareOk)
    owner.call(m.BasicConsume(queue="q", consumer_tag="a", no_ack=True), m.BasicConsumeOk)
    return owner, sender


def test_reply_is_delivered_confirmed_and_counted_without_a_command() -> None:
    broker = Loopback()
    owner, sender = _clients(broker)
    sender.call(m.ConfirmSelect(), m.ConfirmSelectOk)
    broker.commands.clear()
    sender.publish("q", b"1", b"2")
    assert [(item.method.delivery_tag, item.body) for item in owner.take()] == [(1, b"1"), (2, b"2")]
    assert sender.take_methods() == [m.BasicAck(2, multiple=True)]
    assert (broker.commands, broker.frontend.pending_bytes) == ([], 0)
    (traffic,) = broker.frontend.counters.queues.values()
    assert (traffic.publish, traffic.deliver_no_ack) == (2, 2)


def test_reply_in_a_transaction_waits_for_the_commit() -> None:
    owner, sender = _clients(Loopback())
    sender.call(m.TxSelect(), m.TxSelectOk)
    sender.publish("q", b"1")
    assert owner.take() == []


def _received(broker: Loopback, seed: int) -> list[Any]:
    """What the owner of a queue is sent after each of many random steps."""
    chance = random.Random(seed)
    owner, sender = _clients(broker)
    record: Any = broker.metadata.topology.queue("/", "q")
    tags, received = {"a"}, []
    for number in range(80):
        match chance.randrange(12):
            case 0:
                broker.writable(owner, is_writable=chance.random() < 0.7)
            case 1:
                tag = chance.choice("ab")
                start = m.BasicConsume(queue="q", consumer_tag=tag, no_ack=chance.random() < 0.9)
                owner.send(1, m.BasicCancel(tag) if tag in tags else start)
                tags ^= {tag}
            case 2:  # not applied before the next message comes
                broker.submit(
                    transient_group_of(NODE),
                    commands.pause_queue(0, record.uid, is_paused=chance.random() < 0.3, by=""),
                )
            case 3:
                broker.tick(50)
            case 4:  # the socket is writable again, but what waited for that is not written yet
                broker.frontend.unread(owner.conn, 0)
            case _:
                sender.write(content(1, "q", b"%d" % number) * chance.randint(1, 3))
        received.append([(item.method, item.body) for item in owner.take()])
    return received


@pytest.mark.parametrize("seed", sweep(range(30), sample=range(8)))
def test_client_receives_the_same_as_through_the_queue(seed: int) -> None:
    assert _received(Loopback(), seed) == _received(AlwaysQueued(), seed)
