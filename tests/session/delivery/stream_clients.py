"""Clients that write and read a stream over AMQP 0-9-1."""

from typing import Any

from node.protocols.amqp091.wire import methods as m
from tests.session.client import Client
from tests.session.loopback import Loopback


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
