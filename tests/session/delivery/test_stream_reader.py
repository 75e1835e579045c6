"""Reading a stream over AMQP 0-9-1, on a node with a replica and on one without."""

from typing import Any

import pytest

from node.message.field_types import Timestamp
from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback
from tests.session.remote_shards import RemoteShards


@pytest.fixture(params=[Loopback, RemoteShards])
def broker(request: pytest.FixtureRequest) -> Any:
    return request.param()


def writer(broker: Loopback, count: int = 0, **arguments: Any) -> Client:
    """A client with the stream s, which has `count` messages."""
    client = broker.connect().login().open()
    table = {"x-queue-type": "stream", **arguments}
    client.call(m.QueueDeclare(queue="s", durable=True, arguments=table), m.QueueDeclareOk)
    client.publish("s", *[b"m"] * count)
    return client


def reader(broker: Loopback, prefetch: int = 0, *, no_ack: bool = False, **arguments: Any) -> Client:
    client = broker.connect().login(capabilities=("consumer_cancel_notify",)).open()
    client.call(m.BasicQos(prefetch_count=prefetch), m.BasicQosOk)
    table = {f"x-stream-{key.replace('_', '-')}": value for key, value in arguments.items()}
    client.send(1, m.BasicConsume(queue="s", consumer_tag="t", no_ack=no_ack, arguments=table))
    return client


def offsets(client: Client) -> list[Any]:
    return [(each.properties.headers or {}).get("x-stream-offset") for each in client.take() if each.header]


@pytest.mark.parametrize(
    ("start", "first"),
    [("first", 0), ("last", 3), ("next", 4), (1, 1), (-7, 0), (5, 5), (2**63 - 1, 6), ("3s", 2), ("1Y", 0)],
)
def test_reader_begins_at_its_offset(broker: Loopback, start: Any, first: int) -> None:
    client = writer(broker, 2)
    broker.tick(5000)
    client.publish("s", b"m", b"m")
    reading = reader(broker, offset=start)
    client.publish("s", b"m", b"m")
    assert offsets(reading) == list(range(first, 6))


def test_reader_begins_at_a_timestamp(broker: Loopback) -> None:
    client = writer(broker, 2)
    broker.tick(5000)
    client.publish("s", b"m")
    assert offsets(reader(broker, offset=Timestamp(broker.now_ms() // 1000))) == [2]
    assert offsets(reader(broker, offset=Timestamp(2**64 - 1))) == []


def test_named_reader_goes_on_at_its_first_unacked_message(broker: Loopback) -> None:
    writer(broker, 4)
    first, standby = [reader(broker, offset="first", consumer="n") for _ in range(2)]
    first.send(1, m.BasicAck(delivery_tag=1), m.BasicAck(delivery_tag=3))
    assert offsets(standby) == []
    broker.lose(first)
    assert offsets(standby) == [1, 2, 3]
