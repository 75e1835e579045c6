"""The small slices of a fair queue, and redelivered ones, are written as one."""

import pytest

from node.protocols.amqp091.wire import codec
from node.protocols.amqp091.wire import methods as m
from node.session.delivery import consumer
from tests.session.client import Client
from tests.session.loopback import Loopback

BODIES = [b"%100d" % number for number in range(20)]


def filled(**arguments: str) -> Client:
    """Each message has an entry of its own."""
    client = Loopback().connect().login().open()
    client.call(m.QueueDeclare(queue="q", durable=True, arguments=dict(arguments)), m.QueueDeclareOk)
    for body in BODIES:
        client.publish("q", body)
    return client


def deliveries(client: Client) -> list[tuple[bytes, bool]]:
    return [
        (each.body, each.method.redelivered)
        for each in client.take()
        if isinstance(each.method, m.BasicDeliver)
    ]


@pytest.fixture
def writes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The messages of each write."""
    counts, encode = list[int](), codec.content_frames
    monkeypatch.setattr(codec, "content_frames", lambda *args: counts.append(args[2]) or encode(*args))
    return counts


@pytest.mark.parametrize(("bytes_max", "expected"), [(10_000, [20]), (1_100, [8, 8, 4]), (50, [1] * 20)])
def test_fair_backlog_is_joined_up_to_a_size(
    writes, monkeypatch, bytes_max: int, expected: list[int]
) -> None:
    monkeypatch.setattr(consumer, "JOINED_BYTES_MAX", bytes_max)
    client = filled(**{"x-fair-by": "routing-key"})
    client.send(1, m.BasicConsume(queue="q"))
    assert deliveries(client) == [(body, False) for body in BODIES]
    assert writes == expected
    client.send(1, m.BasicReject(delivery_tag=11, requeue=True))
    assert deliveries(client) == [(BODIES[10], True)]


def test_redeliveries_are_not_joined_with_new_messages(writes: list[int]) -> None:
    client = filled()
    client.send(1, *[m.BasicGet(queue="q")] * 5)
    client.send(1, m.BasicNack(delivery_tag=5, multiple=True, requeue=True))
    writes.clear()
    client.send(1, m.BasicConsume(queue="q"))
    assert deliveries(client) == [(body, body in BODIES[:5]) for body in BODIES]
    assert writes[0] == 5
