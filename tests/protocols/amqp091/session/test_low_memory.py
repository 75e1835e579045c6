"""While a node is low on memory, the topology does not grow. All else goes on."""

from typing import Any

import pytest

from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.link_methods import LINK_ARGUMENT
from node.session.flow_control import charges
from node.session.flow_control.memory_guard import Room
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import ready

EXISTING: list[tuple[Any, Any]] = [
    (m.QueueDeclare(queue="q", durable=True), m.QueueDeclareOk),
    (m.ExchangeDeclare(exchange="x", type="direct"), m.ExchangeDeclareOk),
    (m.QueueBind(queue="q", exchange="x", routing_key="k", arguments={"a": 1}), m.QueueBindOk),
    (m.ExchangeBind(destination="x", source="amq.direct", routing_key="k"), m.ExchangeBindOk),
]


def _client_under_alarm(broker: Loopback) -> Client:
    client = ready(broker)
    for request, answer in EXISTING:
        client.call(request, answer)
    broker.frontend.set_shortage("low on memory", is_low_on_memory=True)
    return client


@pytest.mark.parametrize(
    ("request_", "kind"),
    [
        (m.QueueDeclare(queue="new"), "queue"),
        (m.QueueDeclare(queue="", exclusive=True), "queue"),
        (m.ExchangeDeclare(exchange="new", type="direct"), "exchange"),
        (m.QueueBind(queue="q", exchange="x", routing_key="k", arguments={"a": 2}), "binding"),
        (m.ExchangeBind(destination="x", source="amq.direct", routing_key="new"), "binding"),
    ],
)
def test_new_entity_is_refused_until_the_alarm_ends(request_: Any, kind: str) -> None:
    broker = Loopback()
    close = _client_under_alarm(broker).call(request_, m.ConnectionClose)
    assert close.reply_code == 506
    assert f"low on memory: no new {kind}" in close.reply_text
    broker.frontend.set_shortage(None)
    client = ready(broker)
    client.send(1, request_)
    assert [type(answer).__name__ for answer in client.take_methods()] == [f"{type(request_).__name__}Ok"]


def test_what_exists_can_be_declared_again_and_removed() -> None:
    """A consumer that reconnects declares its queue and its bindings first."""
    client = _client_under_alarm(Loopback())
    for request, answer in EXISTING:
        client.call(request, answer)
    client.call(m.QueueUnbind(queue="q", exchange="x", routing_key="absent"), m.QueueUnbindOk)
    client.call(
        m.ExchangeUnbind(destination="x", source="amq.direct", routing_key="absent"), m.ExchangeUnbindOk
    )
    client.call(m.QueuePurge(queue="q"), m.QueuePurgeOk)
    assert client.call(m.QueueDelete(queue="q"), m.QueueDeleteOk).message_count == 0


def test_consumers_of_links_that_outlast_their_connections_are_bounded() -> None:
    """One link may come again and again, because it takes over what it has left."""
    broker, reserve_bytes = Loopback(), 128 << 10
    ready(broker).publish("q", *[b"m"] * 100)
    broker.frontend.set_shortage("low on memory", is_low_on_memory=True)
    broker.frontend.set_alarms(disk=False, memory=True)
    broker.frontend.set_headroom(Room(0, reserve_bytes), [])

    def is_served(link: int) -> bool:
        client = broker.connect().login().open()
        client.call(m.BasicQos(prefetch_count=1), m.BasicQosOk)
        client.send(1, m.BasicConsume(queue="q", arguments={LINK_ARGUMENT: link}))
        is_served = isinstance(client.take_methods()[0], m.BasicConsumeOk)
        broker.lose(client)
        return is_served

    assert all(is_served(1) for _ in range(80))
    assert sum(map(is_served, range(1, 81))) == reserve_bytes // charges.LINK_CONSUMER.size_bytes
