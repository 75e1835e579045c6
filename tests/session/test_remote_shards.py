"""What clients see does not depend on where the groups of their queues are."""

import sys
from collections.abc import Callable
from inspect import signature

import pytest

from node.protocols.amqp091.wire import methods as m
from tests.protocols.amqp091.session import test_consume, test_declare, test_transaction
from tests.session.forwarding import test_dead_lettering
from tests.session.publishing import test_publish
from tests.session.ready import ready, watched
from tests.session.remote_shards import RemoteShards
from tests.session.topology import test_direct_reply

MODULES = (test_consume, test_declare, test_direct_reply, test_dead_lettering, test_publish, test_transaction)


CLAIMS = [
    found
    for module in MODULES
    for name, found in vars(module).items()
    if name.startswith("test_") and not signature(found).parameters
]
"""The tests of these modules that make a broker by themselves."""


@pytest.mark.parametrize("claim", CLAIMS, ids=lambda claim: claim.__name__)
def test_holds_without_a_replica(claim: Callable[[], None], monkeypatch: pytest.MonkeyPatch) -> None:
    """Each claim about sessions is also true of a node that has no replica of any shard."""
    monkeypatch.setattr(sys.modules[claim.__module__], "Loopback", RemoteShards)
    claim()


def test_queue_is_used_from_a_node_without_a_replica() -> None:
    """Declared, declared again, published to, consumed from, browsed, and deleted."""
    broker = RemoteShards()
    client, watch = ready(broker), watched(broker)
    client.publish("q", b"1", b"2")
    again = m.QueueDeclare(queue="q", durable=True)
    assert client.call(again, m.QueueDeclareOk) == m.QueueDeclareOk("q", 2, 0)
    client.send(1, m.BasicGet(queue="q", no_ack=True))
    assert [item.body for item in client.take()] == [b"1"]
    client.send(1, m.BasicConsume(queue="q", consumer_tag="t"))
    consuming, delivery = client.take()
    assert (consuming.method, delivery.body) == (m.BasicConsumeOk("t"), b"2")
    passive = m.QueueDeclare(queue="q", passive=True)
    assert watch.call(passive, m.QueueDeclareOk, channel=9) == m.QueueDeclareOk("q", 0, 1)
    client.send(1, m.BasicReject(2, requeue=True))
    assert [item.body for item in client.take()] == [b"2"]
    assert watch.call(m.QueueDelete(queue="q"), m.QueueDeleteOk, channel=9) == m.QueueDeleteOk(0)
    assert watch.call(passive, m.ChannelClose, channel=9).reply_code == 404
