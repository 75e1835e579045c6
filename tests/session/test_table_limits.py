"""Wide, deep and odd tables over AMQP: each is taken or gets the specification's error, and never a 541."""

from dataclasses import replace
from typing import Any

import pytest

from node.broker.queue_arguments import QUEUE_ARGUMENTS
from node.limits import ARGUMENT_VALUES_MAX, COPY_KEYS_MAX
from node.message import field_types as p
from node.message.properties import BasicProperties
from node.protocols.amqp091.wire import methods as m
from node.protocols.amqp091.wire.fields import METHODS_BY_ID
from node.session.publishing import directives
from tests.management.api.stored_state import nested
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.ready import declare, ready
from tests.sweeps import sweep

WITH_ARGUMENTS: list[Any] = [
    m.QueueDeclare(queue="new"),
    m.ExchangeDeclare(exchange="new", type="headers"),
    m.QueueBind(queue="q", exchange="amq.headers"),
    m.ExchangeBind(destination="amq.topic", source="amq.headers"),
    m.BasicConsume(queue="q"),
]
ODD: list[Any] = [
    None, True, -1, 0, (1 << 63) - 1, -(1 << 63), p.Timestamp((1 << 64) - 1), 1e308, float("nan"), float("-inf"),
    "", "q", "9" * 5000, "é" * 200, "x" * 100_000, b"\xff", p.LongstrBytes(b"\xff"), p.Decimal(255, 1), [], {},
    [None] * 4000, [p.LongstrBytes(b"\xff"), "x" * 300, 1], [{"count": "x"}], nested(31), nested(32),
]  # fmt: skip
KEYS = [
    *QUEUE_ARGUMENTS, "x-name-prefix", "x-match", "x-priority", "x-consumer-timeout", "alternate-exchange",
    "hash-header", "hash-property", "x-delayed-type", "CC", "BCC", "x-delay", "x-deliver-at", "x-dedup-id", "x-death",
    "x-delivery-count",
]  # fmt: skip
ALWAYS = ("hash-header", "x-dead-letter-routing-key", "x-death", "CC")
EXCHANGE_TYPES = {
    "hash-header": "x-consistent-hash",
    "hash-property": "x-consistent-hash",
    "x-delayed-type": "x-delayed-message",
    "CC": "topic",
    "BCC": "x-rtopic",
}


def codes(client: Client) -> list[int]:
    """The reply codes of all that has closed a channel or the connection."""
    replies = client.take_methods()
    return [each.reply_code for each in replies if isinstance(each, m.ChannelClose | m.ConnectionClose)]


@pytest.mark.parametrize("method", WITH_ARGUMENTS, ids=lambda method: method.name)
def test_arguments_have_a_limit(method: Any) -> None:
    client = ready(Loopback())
    client.send(1, replace(method, arguments={"k": [None] * (ARGUMENT_VALUES_MAX - 1)}))
    assert codes(client) == []
    client.send(1, replace(method, arguments={"k": [None] * ARGUMENT_VALUES_MAX}))
    assert codes(client) == [406]


@pytest.mark.parametrize("name", ["CC", "BCC"])
def test_further_routing_keys_have_a_limit(name: str) -> None:
    client = ready(Loopback())
    keys = ["q", *map(str, range(COPY_KEYS_MAX))]
    client.publish("nowhere", b"taken", headers={name: keys[:-1]})
    client.send(1, m.BasicGet(queue="q"))
    assert [each.body for each in client.take()] == [b"taken"]
    client.publish("nowhere", b"refused", headers={name: keys})
    assert codes(client) == [406]


def test_message_stored_above_the_limits_is_redelivered_and_dead_lettered(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    broker = Loopback()
    client = ready(broker)
    declare(broker, "first", {"x-dead-letter-exchange": "", "x-delivery-limit": 5})
    headers = {"CC": ["q", *map(str, range(COPY_KEYS_MAX))], "wide": [None] * 20_000}
    with monkeypatch.context() as release:
        release.setattr(directives, "COPY_KEYS_MAX", 1 << 20)
        client.call(m.QueueBind(queue="first", exchange="amq.fanout"), m.QueueBindOk)
        client.publish("", b"old", exchange="amq.fanout", headers=headers)
    for tag, queue in enumerate(["first", "first", "q"], 1):
        client.send(1, m.BasicGet(queue=queue))
        (got,) = client.take()
        assert got.body == b"old"
        assert headers.items() <= (got.properties.headers or {}).items()
        client.send(1, m.BasicReject(tag, requeue=tag == 1))


def test_odd_method_is_no_fault_of_the_node() -> None:
    """Each field of each method gets the extremes of its type."""
    extremes: dict[str, list[Any]] = {
        "Octet": [255], "Short": [65535], "Long": [(1 << 32) - 1], "Longlong": [(1 << 64) - 1], "Bit": [True],
        "Shortstr": ["", "é" * 127, "9" * 255, "\udcff", "\0\r\n"], "Longstr": [b"\xff" * 100_000],
        "Table": [nested(33)],
    }  # fmt: skip
    broker = Loopback()
    ready(broker)
    for kind in METHODS_BY_ID.values():
        usual = {
            name: "q" if name == "queue" else "amq.topic"
            for name, shape in kind.layout
            if shape == "Shortstr"
        }
        for name, shape in kind.layout:
            for value in extremes[shape]:
                client = broker.connect().login().open()
                client.send(0 if kind.class_id == 10 else 1, kind(**{**usual, name: value}))
                assert 541 not in codes(client), (kind.name, name)


@pytest.mark.parametrize("key", sweep(KEYS, sample=ALWAYS))
def test_odd_values_are_no_fault_of_the_node(key: str) -> None:
    """Each goes into declarations, and into a message that is routed, rejected and dead-lettered."""
    broker = Loopback()
    kind = EXCHANGE_TYPES.get(key, "headers")
    for number, value in enumerate(ODD):
        name, table = f"n{number}", {key: value}
        steps: list[Any] = [
            m.QueueDeclare(queue="", arguments=table),
            m.QueueDeclare(queue=name, arguments={"x-dead-letter-exchange": name} | table),
            m.QueueDeclare(queue=name, arguments={"x-dead-letter-exchange": name}),
            m.ExchangeDeclare(exchange=name, type=kind, arguments=table),
            m.QueueBind(queue=name, exchange=name, routing_key="9" * 255, arguments=table),
            BasicProperties(headers=table),
            BasicProperties(headers={"k": 1}),
            m.BasicConsume(queue=name, arguments=table),
        ]
        for step in steps:
            client = broker.connect().login().open()
            if isinstance(step, BasicProperties):
                client.publish(name, b"x", properties=step)
                client.publish("1", b"x", exchange=name, properties=step)
                client.send(1, m.BasicGet(queue=name), m.BasicReject(1, requeue=False))
            else:
                client.send(1, step)
            assert 541 not in codes(client), (step, table)
            client.send(0, m.ConnectionClose())
