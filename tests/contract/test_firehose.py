"""The firehose copies what the clients of each protocol publish and get, on every node."""

from collections.abc import Callable

import pytest

from node.broker.events import TRACE_EXCHANGE
from node.broker.metadata import changes
from tests.contract.broker import USER, VHOST, WITNESS, Broker
from tests.contract.drivers import amqp091


@pytest.mark.rotates("dialect", 1)
def test_publish_and_delivery_are_copied_once_although_the_copies_are_delivered_too(
    start: Callable[..., Broker],
) -> None:
    broker = start(3)
    has_topics = broker.dialect.has_topics
    broker.change(
        changes.set_tracing(0, VHOST, is_on=True),
        changes.bind_exchange(0, VHOST, "amq.topic", TRACE_EXCHANGE, "#", {}),
    )
    listeners = [
        broker.subscriber(key, node=1, dialect=amqp091.DIALECTS[0]) for key in ("publish.#", "deliver.#")
    ]
    everything = broker.subscriber("#" if has_topics else "t", node=3)
    broker.client(node=2).publish(body=b"hello")
    broker.wait(500)
    assert everything.bodies == [b"hello"] * (3 if has_topics else 1)
    seen = [
        (each.body, each.headers["exchange_name"], each.headers["user"], each.headers["node"][-1])
        for listener in listeners
        for each in listener.messages
    ]
    exchange = "amq.topic" if has_topics else ""
    assert seen == [(b"hello", exchange, USER, "2"), (b"hello", exchange, WITNESS, "3")]
